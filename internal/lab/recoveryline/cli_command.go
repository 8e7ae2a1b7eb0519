package recoveryline

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/plainjson"
)

//go:embed examples
var examples embed.FS

// options holds the command-line flags.
type options struct {
	example, page, failed string
	json                  bool
}

// Run implements the "fs recoveryline" command and returns its exit code.
func Run(_ context.Context, e *cli.Env, args []string) int {
	var o options
	set := pflag.NewFlagSet("recoveryline", pflag.ContinueOnError)
	set.SetOutput(e.Stderr)
	set.SortFlags = false
	set.StringVar(&o.example, "example", "", "use a built-in trace: "+strings.Join(exampleTraceNames(), ", "))
	set.StringVar(&o.failed, "fails", "", "analyze only a failure of `PROCESS`")
	set.StringVar(&o.page, "html", "", "write an HTML page with diagrams to this `FILE`")
	set.BoolVar(&o.json, "json", false, "print JSON")
	set.Usage = func() {
		fmt.Fprintf(e.Stdout, `Usage: fs recoveryline [flags] [TRACE]

Finds the state to which processes can roll back consistently after one fails, and what
message logging, coordinated and forced checkpoints would cost and save. TRACE is a file,
or - for standard input, with a line for each event:
  P1 checkpoint
  P1 sends m1 to P2
  P2 receives m1
  P2 works

%s`, set.FlagUsages())
	}
	if err := set.Parse(args); err != nil {
		if errors.Is(err, pflag.ErrHelp) {
			return 0
		}
		fmt.Fprintf(e.Stderr, "recoveryline: %v\n", cli.AddFlagSuggestion(set, err))
		return cli.ExitUsage
	}
	if set.NArg() > 1 || (set.NArg() == 1) == (o.example != "") {
		fmt.Fprintln(e.Stderr, "recoveryline: give one trace, or choose one with --example; see fs recoveryline --help")
		return cli.ExitUsage
	}
	if err := o.analyzeTraceFile(e, set.Arg(0)); err != nil {
		fmt.Fprintf(e.Stderr, "recoveryline: %v\n", err)
		return cli.ExitFailed
	}
	return 0
}

func exampleTraceNames() (all []string) {
	files, _ := examples.ReadDir("examples") // cannot fail: the directory is embedded
	for _, f := range files {
		all = append(all, strings.TrimSuffix(f.Name(), ".trace"))
	}
	return all
}

func (o *options) analyzeTraceFile(e *cli.Env, file string) error {
	name, in, err := o.openTrace(e, file)
	if err != nil {
		return err
	}
	defer in.Close()
	trace, err := Parse(in)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	a, err := Analyze(trace, o.failed)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if o.page != "" {
		var page bytes.Buffer
		if err := a.WriteHTML(&page, "The recovery line of "+name); err != nil {
			return err
		}
		if err := os.WriteFile(e.LocalPath(o.page), page.Bytes(), 0o666); err != nil {
			return err
		}
	}
	if o.json {
		enc := plainjson.NewEncoder(e.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(a)
	}
	return a.WriteText(e.Stdout)
}

func (o *options) openTrace(e *cli.Env, file string) (string, io.ReadCloser, error) {
	switch {
	case o.example != "":
		f, err := examples.Open("examples/" + o.example + ".trace")
		if err != nil {
			return "", nil, fmt.Errorf("unknown example %s: want one of %s", o.example, strings.Join(exampleTraceNames(), ", "))
		}
		return o.example, f, nil
	case file == "-":
		return "standard input", io.NopCloser(e.Stdin), nil
	}
	f, err := os.Open(e.LocalPath(file))
	return filepath.Base(file), f, err
}
