package workload

import (
	"errors"
	"fmt"

	"redoubt/dfs"
)

// Outcome is how an operation ended.
type Outcome string

const (
	OK          Outcome = "ok"          // acknowledged
	Refused     Outcome = "refused"     // rejected by the cluster, without effect
	Unavailable Outcome = "unavailable" // failed or timed out; it may have taken effect
	Skipped     Outcome = "skipped"     // not run, because no file was in a suitable state
)

// errNoFile is the error of an operation whose outcome is Skipped.
var errNoFile = errors.New("no file is in a suitable state")

// classifyError returns the outcome of an operation that returned err. Only errors that do not
// depend on the cluster's health count as refusals: after any other, an earlier attempt of the same
// call may still take effect.
func classifyError(err error) Outcome {
	if err == nil {
		return OK
	}
	if errors.Is(err, errNoFile) {
		return Skipped
	}
	switch dfs.ErrorKind(err) {
	case dfs.Permission, dfs.IllegalArgument, dfs.Unsupported, dfs.Snapshot:
		return Refused
	}
	return Unavailable
}

// Result describes an operation that has ended.
type Result struct {
	Outcome Outcome
	Path    string
	Scheme  string
	Err     error
}

// Counts counts operations by outcome.
type Counts struct {
	OK, Refused, Unavailable, Skipped int
	BytesWritten, BytesRead           int64 // bytes acknowledged, and bytes read and checked
}

func (c *Counts) add(outcome Outcome) {
	switch outcome {
	case OK:
		c.OK++
	case Refused:
		c.Refused++
	case Unavailable:
		c.Unavailable++
	case Skipped:
		c.Skipped++
	}
}

// Class identifies the kind of guarantee that was violated, such as by lost or wrong data.
type Class string

const (
	Lost            Class = "lost"             // acknowledged data is missing or unreadable
	Wrong           Class = "wrong"            // a read returned bytes that the file did not hold
	NotLinearizable Class = "not linearizable" // no order of the operations explains their results
	Unauthorized    Class = "unauthorized"     // the malicious user succeeded
	Stuck           Class = "stuck"            // a call still fails after the faults have ended
)

// Violation describes incorrect behavior of the cluster at one path, such as lost data.
type Violation struct {
	Class  Class
	Path   string
	Detail string
}

func (v Violation) Error() string { return string(v.Class) + ": " + v.Path + ": " + v.Detail }

func newViolation(class Class, path, format string, args ...any) *Violation {
	return &Violation{Class: class, Path: path, Detail: fmt.Sprintf(format, args...)}
}
