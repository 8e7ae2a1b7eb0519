package audit

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol"
)

func TestLongFieldsAreTruncated(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	caller := &protocol.Caller{User: "bob", Context: long}
	line := new(lineFormatter).appendLine(nil, time.Now(), caller, Entry{Cmd: "open", Src: long})
	require.Less(t, len(line), 3*maxFieldBytes)
	require.Contains(t, string(line), "x...\tdst=null")
}
