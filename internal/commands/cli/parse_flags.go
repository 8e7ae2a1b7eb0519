package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"
)

// ParseFlags parses the arguments of a command that takes only double-dash flags. mustExit is true
// if help was requested or a usage error has been printed.
func (e *Env) ParseFlags(flags *pflag.FlagSet, args []string) (exitCode int, mustExit bool) {
	err := flags.Parse(args)
	if errors.Is(err, pflag.ErrHelp) {
		return 0, true
	}

	if err == nil && flags.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if err != nil {
		fmt.Fprintf(e.Stderr, "%s: %v\n", flags.Name(), AddFlagSuggestion(flags, err))
		return ExitUsage, true
	}
	return 0, false
}

// AddFlagSuggestion adds a "did you mean" suggestion to an unknown-flag error from flags.Parse.
func AddFlagSuggestion(flags *pflag.FlagSet, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}

	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	if near := ClosestMatch(unknown.GetSpecifiedName(), names); near != "" {
		return fmt.Errorf("%w; did you mean --%s?", err, near)
	}
	return err
}
