package blockreport

import "redoubt/dfs"

// Order is the position of a registration or a report among those of a DataNode. A call that has
// timed out can still arrive, long after its retry. It could bring back a deleted replica, for
// which the NameNode would give up a real one. So the NameNode keeps the Order of the last call
// that it has admitted, and rejects earlier ones. Hadoop's DataNodes always have the zero value.
type Order struct {
	Process uint64 // random ID of the DataNode process
	Number  uint64 // grows with each attempt; the parts of a full block report share it
}

// AdmitRegistration advances o to a registration, which may be that of a new process. It returns
// dfs.Conflict if a later call has overtaken the registration.
func (o *Order) AdmitRegistration(next Order) error {
	if next.Process != o.Process {
		*o = next
	}
	return o.AdmitReport(next)
}

// AdmitReport advances o to a report. It returns dfs.UnregisteredDataNode if the report is from
// another process, and dfs.Conflict if a later call has overtaken it.
func (o *Order) AdmitReport(next Order) error {
	if next.Process != o.Process {
		return dfs.Errorf(dfs.UnregisteredDataNode, "another process has registered as this DataNode")
	}
	if next.Number < o.Number {
		return dfs.Errorf(dfs.Conflict, "call %d of this DataNode has been overtaken by call %d",
			next.Number, o.Number)
	}
	*o = next
	return nil
}
