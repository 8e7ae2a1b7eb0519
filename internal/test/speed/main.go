// Command speed runs the benchmarks that docs/contributing/benchmarking.md describes:
//
//	guard   compares with an older version, and fails if the current one is slower
//	floor   measures the system calls alone, which no server can avoid
//
// It must run in the module's root directory.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/pflag"
)

// versionsFile holds the recorded results.
const versionsFile = "internal/test/speed/versions.csv"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	commands := map[string]func(context.Context, []string) error{
		"guard": runRegressionCheck,
		"floor": runSyscallBaseline,
	}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: speed guard | floor, in the directory of the module")
		os.Exit(2) //nolint:gocritic // stop only unregisters the signals
	}
	if err := commands[os.Args[1]](ctx, os.Args[2:]); err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintf(os.Stderr, "speed %s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}
