package health

// Status is one NameNode's view of its cluster. Its JSON form is the output of fs status --json.
// NameNodes send it to fs as an array of its fields, so new fields of all its types must come last.
type Status struct {
	Health    Severity `json:"health"`   // the highest severity of Problems
	Problems  Problems `json:"problems"` // most severe first
	ClusterID string   `json:"clusterId"`
	// ReportedBy is the name of the NameNode whose view this is.
	ReportedBy string     `json:"reportedBy"`
	NameNodes  []NameNode `json:"nameNodes"`
	DataNodes  DataNodes  `json:"dataNodes"`
	Capacity   Capacity   `json:"capacity"`
	Namespace  Namespace  `json:"namespace"`
	Repair     Repair     `json:"repair"`
	Upgrading  bool       `json:"upgrading"` // an upgrade has not been finalized yet
	NameCopies NameCopies `json:"copies"`
}

// The states of a NameNode in a Status.
const (
	StateActive      = "active"
	StateStandby     = "standby"
	StateObserver    = "observer"
	StateUnreachable = "unreachable"
)

// NameNode describes one NameNode.
type NameNode struct {
	Name    string `json:"name"` // its ID in an HA cluster, otherwise its RPC address
	State   string `json:"state"`
	Version string `json:"version"` // empty if it is unknown
}

// DataNodes counts DataNodes and their volumes. Every DataNode is live, down or dead, and may also
// be decommissioning, decommissioned, entering maintenance or in maintenance.
type DataNodes struct {
	Live            int `json:"live"`
	Suspect         int `json:"suspect"` // those of the live ones that are used only as a last choice
	Stale           int `json:"stale"`   // those of the down ones that HDFS would call stale
	Dead            int `json:"dead"`
	Decommissioning int `json:"decommissioning"`
	Decommissioned  int `json:"decommissioned"`
	Maintenance     int `json:"maintenance"`

	// These three fields exclude the dead DataNodes.
	Volumes       int            `json:"volumes"` // volumes in service
	FailedVolumes int            `json:"failedVolumes"`
	Versions      map[string]int `json:"versions"` // number of DataNodes by version

	EnteringMaintenance int `json:"enteringMaintenance"`
	Down                int `json:"down"` // shut down, crashed or stale
}

// Capacity is the storage of the DataNodes that are in service and not dead, in bytes.
type Capacity struct {
	Total       int64 `json:"total"`
	Used        int64 `json:"used"` // by replicas; other programs may use more
	Remaining   int64 `json:"remaining"`
	Quarantined int64 `json:"quarantined"` // files that are out of service; not part of Used
}

// Namespace counts the objects in the namespace.
type Namespace struct {
	Files       int64 `json:"files"`
	Directories int64 `json:"directories"`
	Blocks      int64 `json:"blocks"`
}

// Repair is the progress of restoring redundancy. A repair lasts from the moment that a block lacks
// redundancy until no block does.
type Repair struct {
	Remaining int64 `json:"remaining"` // blocks that lack redundancy
	Missing   int64 `json:"missing"`   // blocks that cannot be repaired
	Running   int64 `json:"running"`   // transfers and reconstructions in progress
	Done      int64 `json:"done"`      // those that the current repair has completed
	Seconds   int64 `json:"seconds"`   // how long the current repair has lasted
	// Blocked says why some of the remaining blocks make no progress. It is empty if all do.
	Blocked string `json:"blocked"`
	// StartsInSeconds is the time until the blocks of a DataNode that is down are repaired, or 0.
	StartsInSeconds int64 `json:"startsInSeconds"`
}
