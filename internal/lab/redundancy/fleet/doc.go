// Package fleet is Redoubt's reliability model. It estimates the storage overhead, rebuild times
// and annual data loss of each redundancy scheme on a cluster of any size, with the NameNode's
// placement, and the risk of losing the namespace. It serves fs redundancy, its report and
// fs redundancy estimate.
//
// The model covers the failures of disks, nodes and racks, unreadable sectors, and power outages
// after which some nodes do not return. Times are in hours, rates per hour and sizes in bytes,
// unless a name says otherwise. Lifetimes are exponentially distributed, so disks do not age.
// docs/concepts/reliability-model.md describes the assumptions and limitations.
package fleet
