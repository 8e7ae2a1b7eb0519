package admin

import (
	"testing"

	"go.uber.org/goleak"

	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/parallel"
)

func TestMain(m *testing.M) {
	parallel.Set(250)
	goleak.VerifyTestMain(m)
}
