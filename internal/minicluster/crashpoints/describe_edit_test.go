package crashpoints

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
)

// An edit that describeEdit does not know has no paths, so it would silently get no crash point.
func TestEveryKindOfEditIsAccountedFor(t *testing.T) {
	// These kinds need no crash point, for the given reasons.
	ignored := map[op.Kind]string{
		op.KindReassignLease: "it changes only the holder of a lease",
		op.KindBeginRecovery: "the file changes only with the CommitSync that ends the recovery",
		op.KindAcceptLength:  "the file has had the accepted length since its recovery",
		op.KindRecall:        "it needs the history window, which a crash test refuses",
	}

	ns := namespace.New(namespace.Options{})
	for kind := range op.Kind(op.KindCount) {
		edit := op.New(kind)
		if edit == nil {
			continue // the number is reserved
		}

		isDescribed := describeEdit(ns, edit).Name != "" || describeIrreversibleEdit(edit) != ""
		isHandled := isDescribed || isBookkeeping(edit)
		if reason, isIgnored := ignored[kind]; isIgnored {
			assert.False(t, isHandled, "%s is handled, but also listed as ignored because %s", kind, reason)
		} else {
			assert.True(t, isHandled, "add %s to describe_edit.go, or list it as ignored", kind)
		}
	}
}
