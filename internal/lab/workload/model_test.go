package workload

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCheckHistory(t *testing.T) {
	var (
		create   = call{verb: verbCreate, lease: 1, data: "abcd"}
		sync     = call{verb: verbSync, lease: 1, length: 2}
		finish   = call{verb: verbClose, lease: 1}
		rename   = call{verb: verbRename}
		remove   = call{verb: verbDelete}
		missing  = call{verb: verbStat, answer: answerNotFound}
		takeOver = call{verb: verbAppend, lease: 2, length: 2, data: "x", revocable: true}
		steal    = call{verb: verbAppend, lease: 2, length: 2, data: "x"}
		truncate = call{verb: verbTruncate, length: 1}
	)
	stat := func(length int) call { return call{verb: verbStat, length: length} }
	read := func(data string) call { return call{verb: verbRead, data: data, revocable: true} }
	answered := func(c call, a answer) call {
		c.answer = a
		return c
	}
	unknownRemove := answered(remove, answerUnknown)
	failedClose := answered(finish, answerUnknown)
	waivedSync := call{verb: verbSync, lease: 1, length: 2, isWaived: true}
	abandon := call{verb: verbAbandon, lease: 1, answer: answerUnknown}

	for _, test := range []struct {
		name  string
		calls []call // calls that run one after another
		legal bool
	}{
		{"write and read", []call{create, sync, finish, stat(4), read("abcd")}, true},
		{"wrong bytes", []call{create, finish, read("abcx")}, false},
		{"wrong length", []call{create, finish, stat(3)}, false},
		{"stale name", []call{create, missing}, false},
		{"two creates", []call{create, {verb: verbCreate, lease: 2}}, false},
		{"open after close", []call{create, finish, answered(steal, answerOpen)}, false},
		{"recovery keeps synced bytes", []call{create, sync, read("abc")}, true},
		{"recovery loses synced bytes", []call{create, sync, read("a")}, false},
		{"unproven recovery loses synced bytes", []call{create, waivedSync, read("a")}, true},
		{"length changes after recovery", []call{create, read("abc"), stat(2)}, false},
		{"takeover", []call{create, takeOver, {verb: verbClose, lease: 2}, read("abx")}, true},
		{"two lease holders", []call{create, steal}, false},
		{"failed close ends the file early", []call{create, failedClose, steal}, false},
		{"abandoned file ends early", []call{create, failedClose, abandon, steal}, true},
		{"abandoned file loses synced bytes", []call{create, sync, abandon, stat(1), read("a")}, false},
		{"sync after takeover", []call{create, takeOver, sync}, false},
		{"close after takeover", []call{create, takeOver, finish}, false},
		{"writer follows a rename", []call{create, rename, sync, finish, missing}, true},
		{"rename leaves the source", []call{create, finish, rename, stat(4)}, false},
		{"sync after delete", []call{create, remove, sync}, true},
		{"close after delete", []call{create, remove, finish}, false},
		{"truncate", []call{create, finish, truncate, read("a")}, true},
		{"lost truncate", []call{create, finish, truncate, read("abcd")}, false},
		{"truncate of an open file", []call{create, sync, truncate}, false},
		{"unknown call has no effect", []call{create, finish, unknownRemove, stat(4)}, true},
		{"unknown call is late", []call{create, finish, unknownRemove, stat(4), missing}, true},
		{"unknown call is undone", []call{create, finish, unknownRemove, missing, stat(4)}, false},
	} {
		for i := range test.calls {
			c := &test.calls[i]
			c.begin = int64(2 * i)
			c.end = c.begin + 1
			if c.answer == "" {
				c.answer = answerOK
			}
		}
		v := checkHistory("/f", test.calls)
		assert.Equal(t, test.legal, v == nil, "%s: %v", test.name, v)
	}
}

func TestOverlappingCallsMayTakeEffectInEitherOrder(t *testing.T) {
	assert.Nil(t, checkHistory("/f", []call{
		{verb: verbCreate, lease: 1, answer: answerOK, begin: 1, end: 4},
		{verb: verbStat, answer: answerNotFound, begin: 2, end: 3},
	}))
}
