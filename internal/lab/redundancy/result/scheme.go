package result

import (
	"fmt"
	"strings"
)

// Scheme identifies a data protection scheme. Result files contain the values, so they are stable.
type Scheme string

// The redundancy schemes, which the table schemes describes. Every command uses these names.
const (
	None         Scheme = "none"
	RAIDNode     Scheme = "raid5-node"
	RAIDReplicas Scheme = "raid5-replicas-2"
	Two          Scheme = "replicas-2"
	Three        Scheme = "replicas-3"
	RAIDCluster  Scheme = "raid5-cluster"
	RS32         Scheme = "rs-3-2"
	RS63         Scheme = "rs-6-3"
	RS104        Scheme = "rs-10-4"
	RAIDBoth     Scheme = "raid5-both"
)

// schemeInfo is everything that defines a scheme.
type schemeInfo struct {
	scheme                     Scheme
	title, family, description string
	layout                     Layout
}

// perParity is a placeholder in a layout for the configurable number of data blocks or disks per
// RAID-5 parity.
const perParity = -1

// The families of schemes.
const (
	hardwareStyle = "Hardware-style"
	software      = "Software"
	bothFamilies  = "Both"
)

// schemes lists all schemes in report order.
var schemes = []schemeInfo{
	{None, "no redundancy", "", "one replica", Layout{Data: 1}},
	{RAIDNode, "RAID-5 inside a node", hardwareStyle, "one replica, on a RAID-5 array inside a DataNode",
		Layout{Data: 1, ArrayData: perParity, ArraySpare: 1}},
	{RAIDReplicas, "RAID-5 + 2 replicas", hardwareStyle, "two replicas, each on a RAID-5 array",
		Layout{Data: 1, Spare: 1, ArrayData: perParity, ArraySpare: 1}},
	{Two, "2 replicas", software, "two replicas", Layout{Data: 1, Spare: 1}},
	{Three, "3 replicas", software, "three replicas", Layout{Data: 1, Spare: 2}},
	{RAIDCluster, "RAID-5 across nodes", software, "RAID-5 across nodes", Layout{Data: perParity, Spare: 1}},
	{RS32, "RS-3-2", software, "erasure coding with 3 data and 2 parity units",
		Layout{Data: 3, Spare: 2, Striped: true}},
	{RS63, "RS-6-3", software, "erasure coding with 6 data and 3 parity units",
		Layout{Data: 6, Spare: 3, Striped: true}},
	{RS104, "RS-10-4", software, "erasure coding with 10 data and 4 parity units",
		Layout{Data: 10, Spare: 4, Striped: true}},
	{RAIDBoth, "RAID-5 at both levels", bothFamilies, "RAID-5 across nodes, on RAID-5 arrays",
		Layout{Data: perParity, Spare: 1, ArrayData: perParity, ArraySpare: 1}},
}

// Schemes returns all schemes in report order.
func Schemes() (all []Scheme) {
	for _, info := range schemes {
		all = append(all, info.scheme)
	}
	return all
}

// ParseScheme returns the scheme with the given name. Its error lists the valid names.
func ParseScheme(name string) (Scheme, error) {
	var names []string
	for _, s := range Schemes() {
		if string(s) == name {
			return s, nil
		}
		names = append(names, string(s))
	}
	return "", fmt.Errorf("unknown scheme %q: want one of %s", name, strings.Join(names, ", "))
}

// info returns the scheme's row. A result file may name a scheme that has none.
func (s Scheme) info() schemeInfo {
	for _, info := range schemes {
		if info.scheme == s {
			return info
		}
	}
	return schemeInfo{title: string(s), family: software}
}

// Title returns the scheme's display name.
func (s Scheme) Title() string { return s.info().title }

// Family returns the heading under which reports list the scheme, or "" for no redundancy.
func (s Scheme) Family() string { return s.info().family }

// Description returns a phrase that explains the scheme in a command's help.
func (s Scheme) Description() string { return s.info().description }

// Layout returns the scheme's layout. dataPerParity is the number of data blocks or disks per
// RAID-5 parity. It returns the zero Layout for an unknown scheme.
func (s Scheme) Layout(dataPerParity int) Layout {
	layout := s.info().layout
	if layout.Data == perParity {
		layout.Data = dataPerParity
	}
	if layout.ArrayData == perParity {
		layout.ArrayData = dataPerParity
	}
	return layout
}
