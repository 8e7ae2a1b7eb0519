package blockrecovery

import "slices"

// Member identifies a member of a write pipeline in the edit log.
type Member struct {
	Node    string // the DataNode's UUID
	Storage string // the storage ID of the volume that the NameNode chose
	Addr    string // the DataNode's data transfer address
	// Incarnation is the DataNode's incarnation when the pipeline was logged, or 0 if it is
	// unknown. A DataNode draws a new one when it starts and when its volumes change, which are the
	// only ways in which it loses a replica unawares.
	Incarnation uint64
	// Volumes is what the DataNode had in service when it became a member, unless that was a single
	// volume. The replica may be on any of them: some clients do not pass Storage on, and a DataNode
	// avoids a volume that is full or stalled.
	Volumes VolumeSet
}

// Pipeline lists the members of a write pipeline, as the edit log has them.
type Pipeline []Member

// IsLogged reports whether the edit log says anything about the members. It does not for an
// imported file, nor for an append that was logged at feature level 3.
func (p Pipeline) IsLogged() bool { return p != nil }

// WithUnlisted returns p with the mark that HasUnlisted looks for, which is a zero Member.
func (p Pipeline) WithUnlisted() Pipeline { return append(p, Member{}) }

// HasUnlisted reports whether replicas may exist that the NameNode did not know of when it reopened
// the block; see Evidence.Unlisted.
func (p Pipeline) HasUnlisted() bool { return slices.ContainsFunc(p, isUnlistedMark) }

// Listed returns a copy of the members that stand for DataNodes.
func (p Pipeline) Listed() []Member { return slices.DeleteFunc(slices.Clone(p), isUnlistedMark) }

func isUnlistedMark(m Member) bool { return m.Node == "" }

// HasOldGenStamp reports whether a reopened block still has the generation stamp with which it was
// closed. That stamp is not logged, but an append logs no incarnations, and updatePipeline does.
func (p Pipeline) HasOldGenStamp() bool {
	return !slices.ContainsFunc(p, func(m Member) bool { return m.Incarnation != 0 })
}
