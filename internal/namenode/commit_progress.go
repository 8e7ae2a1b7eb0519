package namenode

import (
	"sync/atomic"
	"time"
)

// maxCommitStall is how long edits may wait without any being committed before that is a problem.
const maxCommitStall = 20 * time.Second

// commitProgress notices when edits wait but none is committed, whatever the cause.
type commitProgress struct {
	waiting atomic.Int64
	sinceMS atomic.Int64 // when the latest edit ended, or the first waiting one began
}

// beginEdit records that an edit has been proposed.
func (p *commitProgress) beginEdit(now time.Time) {
	if p.waiting.Load() == 0 {
		p.sinceMS.Store(now.UnixMilli())
	}
	p.waiting.Add(1)
}

// endEdit records that an edit has been committed, or has failed.
func (p *commitProgress) endEdit(now time.Time) {
	p.sinceMS.Store(now.UnixMilli())
	p.waiting.Add(-1)
}

// measureStall returns for how long edits have waited without any of them ending.
func (p *commitProgress) measureStall(now time.Time) time.Duration {
	if p.waiting.Load() == 0 {
		return 0
	}
	return now.Sub(time.UnixMilli(p.sinceMS.Load()))
}
