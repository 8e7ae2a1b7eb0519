package op

import "redoubt/dfs"

// ECPolicy adds an erasure coding policy or changes its state. Its result is a *dfs.ECPolicy.
//
// With ID 0, it adds the described policy under the next free ID, disabled, unless the policy
// already exists. With any other ID, it sets that policy's State.
//
// An image stores the same fields for each policy, with State 0 for a built-in policy that was
// merely used.
type ECPolicy struct {
	Head
	ECPolicyRecord
}

// ECPolicyRecord is an erasure coding policy in the log or an image. Only user-defined policies
// have a codec and a schema.
type ECPolicyRecord struct {
	ID           uint8
	State        dfs.ECState
	Codec        string
	Data, Parity int64
	CellSize     int64
}

// Kind returns KindECPolicy, the op's type in the edit log.
func (*ECPolicy) Kind() Kind { return KindECPolicy }

func (p *ECPolicy) encodeOrDecodeFields(c *Coder) { p.EncodeOrDecode(c) }

// ECPolicyFieldCount is the number of fields of an ECPolicyRecord.
const ECPolicyFieldCount = 6

// EncodeOrDecode encodes or decodes the policy's ID, state and schema.
func (r *ECPolicyRecord) EncodeOrDecode(c *Coder) {
	EncodeOrDecodeUint(c, &r.ID)
	EncodeOrDecodeUint(c, (*uint8)(&r.State))
	c.String(&r.Codec)
	EncodeOrDecodeInt(c, &r.Data)
	EncodeOrDecodeInt(c, &r.Parity)
	EncodeOrDecodeInt(c, &r.CellSize)
}
