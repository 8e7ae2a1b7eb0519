package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"redoubt/internal/config"
)

// usageError reports an invalid command line.
type usageError struct {
	msg        string
	suggestion string // what the user probably meant
	omitUsage  bool   // true for configuration errors, where usage text would not help
}

func (e *usageError) Error() string { return e.msg }

// Usagef returns a usage error, which makes the command print its usage and exit with ExitUsage.
func Usagef(format string, args ...any) error { return &usageError{msg: fmt.Sprintf(format, args...)} }

// UsageSuggestf is like Usagef, but adds a suggestion that is shown on a terminal.
func UsageSuggestf(suggestion, format string, args ...any) error {
	return &usageError{msg: fmt.Sprintf(format, args...), suggestion: suggestion}
}

// AsUsageError returns a usage error with the text of err.
func AsUsageError(err error) error { return &usageError{msg: err.Error()} }

// ConfigError is like AsUsageError, but for an invalid setting. The usage is not printed.
func ConfigError(err error) error { return &usageError{msg: err.Error(), omitUsage: true} }

// IsUsageError reports whether err is a usage error.
func IsUsageError(err error) bool {
	var u *usageError
	return errors.As(err, &u)
}

// UsageReport describes an invalid command line for ReportUsageError.
type UsageReport struct {
	Prefix      string // optional prefix of the error message
	Err         error
	Suggestion  string          // suggested fix; overrides any suggestion in Err
	Synopsis    string          // usage line without the leading "fs"; "" if unknown
	HelpCommand string          // command that prints more help, without "fs"
	PrintUsage  func(io.Writer) // prints the full usage
}

// ReportUsageError prints a usage error and returns ExitUsage. On a terminal it adds only the
// relevant synopsis, so that the message does not scroll away. Otherwise it prints the full usage
// like Hadoop's commands, whose output scripts may parse.
func (e *Env) ReportUsageError(report UsageReport) int {
	if report.Prefix != "" {
		report.Prefix += ": "
	}
	for line := range strings.SplitSeq(report.Err.Error(), "\n") {
		fmt.Fprintf(e.Stderr, "%s%s\n", report.Prefix, line)
	}

	usageErr, _ := errors.AsType[*usageError](report.Err)
	if usageErr != nil && usageErr.omitUsage {
		return ExitUsage
	}
	if !IsTerminal(e.Stderr) {
		report.PrintUsage(e.Stderr)
		return ExitUsage
	}

	if usageErr != nil && report.Suggestion == "" {
		report.Suggestion = usageErr.suggestion
	}
	if report.Suggestion != "" {
		fmt.Fprintf(e.Stderr, "Did you mean %s?\n", report.Suggestion)
	}
	if report.Synopsis != "" {
		fmt.Fprintf(e.Stderr, "Usage: fs %s\n", report.Synopsis)
	}
	fmt.Fprintf(e.Stderr, "fs %s shows more.\n", report.HelpCommand)
	return ExitUsage
}

// ClosestMatch returns the candidate that is most similar to a mistyped word, or "".
func ClosestMatch(word string, candidates []string) string {
	return config.ClosestMatch(word, candidates)
}

// IllegalOptionError returns the usage error for an unknown option, suggesting the closest of the
// valid option names, which are given without the dash.
func IllegalOptionError(option string, validNames ...[]string) error {
	e := &usageError{msg: "Illegal option " + option}
	for _, list := range validNames {
		if near := ClosestMatch(strings.TrimLeft(option, "-"), list); near != "" && e.suggestion == "" {
			e.suggestion = "-" + near
		}
	}
	return e
}
