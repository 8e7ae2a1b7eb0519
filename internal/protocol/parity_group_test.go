package protocol

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBlockKindsHaveNames(t *testing.T) {
	require.Equal(t, []string{"file", "departed", "parity"}, []string{BlockOfFile.String(), BlockOfDeletedFile.String(), BlockOfParity.String()})
}
