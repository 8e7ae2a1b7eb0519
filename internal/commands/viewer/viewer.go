// Package viewer implements the offline viewers for images, log segments and block meta files. It
// prints them as text, JSON or XML, counts their records, or checks for corruption and reports its
// location. It never modifies a file.
package viewer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
)

// viewerOptions holds the arguments of the offline image viewer (oiv) or edits viewer (oev).
type viewerOptions struct {
	command   string
	input     string
	output    string
	processor string
}

// RunImageViewer implements "fs oiv", which prints or checks an image or a block meta file.
func RunImageViewer(ctx context.Context, e *cli.Env, args []string) int {
	return runViewer(ctx, e, "oiv", args)
}

// RunEditsViewer implements "fs oev", which prints or checks a log segment.
func RunEditsViewer(ctx context.Context, e *cli.Env, args []string) int {
	return runViewer(ctx, e, "oev", args)
}

// runViewer implements the offline image and edits viewers (oiv and oev), with HDFS's flags. It
// detects the file type from the first bytes, so either command accepts any Redoubt file.
func runViewer(ctx context.Context, e *cli.Env, command string, args []string) int {
	v := viewerOptions{command: command}
	set := pflag.NewFlagSet(command, pflag.ContinueOnError)
	set.SetOutput(e.Stderr)
	set.SortFlags = false
	set.StringVarP(&v.input, "inputFile", "i", "", "the fsimage, edit log segment or block meta file to read")
	set.StringVarP(&v.output, "outputFile", "o", "-", "output file; - is standard output")
	set.StringVarP(&v.processor, "processor", "p", "text", "text, json, xml, stats, or check: only report whether the file is valid")
	help := set.BoolP("help", "h", false, "print this help")
	set.Usage = func() {
		fmt.Fprintf(e.Stderr, "Usage: fs %s -i FILE [-o FILE] [-p text|json|xml|stats|check]\n\n%s", command, set.FlagUsagesWrapped(100))
	}
	if err := set.Parse(args); err != nil {
		if !errors.Is(err, pflag.ErrHelp) {
			fmt.Fprintf(e.Stderr, "%s: %v\n", command, cli.AddFlagSuggestion(set, err))
			set.Usage()
		}
		return cli.ExitUsage
	}
	if *help {
		set.Usage()
		return 0
	}
	v.processor = strings.ToLower(v.processor)
	if !slices.Contains([]string{"text", "json", "xml", "stats", "check"}, v.processor) || v.input == "" || set.NArg() > 0 {
		set.Usage()
		return cli.ExitUsage
	}
	if err := v.dumpFile(ctx, e); err != nil {
		fmt.Fprintf(e.Stderr, "%s: %v\n", command, err)
		return cli.ExitFailed
	}
	return 0
}

// dumpFile detects the input's file type and prints it.
func (v *viewerOptions) dumpFile(ctx context.Context, e *cli.Env) (err error) {
	input := e.LocalPath(v.input)
	magic, err := readMagicBytes(input)
	if err != nil {
		return err
	}
	out := e.Stdout
	if v.output != "-" {
		file, err := os.Create(e.LocalPath(v.output))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		out = file
	}
	w := bufio.NewWriterSize(out, 64<<10)
	defer func() { err = errors.Join(err, w.Flush()) }()
	d := &fileDumper{ctx: ctx, dir: filepath.Dir(input), name: filepath.Base(input), w: w, stats: map[string]*recordStat{}}
	d.out = newPrinter(v.processor, w)
	d.checkOnly = v.processor == "check"
	switch {
	case bytes.HasPrefix(magic, []byte("RDBTEDIT")):
		return d.dumpEditLog()
	case strings.HasSuffix(d.name, ".meta"):
		return d.dumpBlockMeta()
	case bytes.HasPrefix(magic, []byte("RDBTIMAG")), v.command == "oiv":
		return d.dumpImage()
	}
	return d.dumpEditLog()
}

func readMagicBytes(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	b := make([]byte, 8)
	n, err := io.ReadFull(file, b)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = nil
	}
	return b[:n], err
}

// fileDumper prints, counts or verifies the records of an fsimage, edit log segment or block meta
// file. Its printer is nil when it only counts or verifies.
type fileDumper struct {
	ctx       context.Context
	dir, name string
	w         *bufio.Writer
	out       printer
	checkOnly bool
	stats     map[string]*recordStat
	records   int64
	strings   []string // the fsimage's string table of user and group names
}

// recordStat counts the records of one kind.
type recordStat struct{ count, bytes int64 }

func (d *fileDumper) beginDump(kind string, head printableValue) {
	if d.out != nil {
		d.out.beginDocument(kind, head)
	} else if !d.checkOnly {
		(&textPrinter{d.w}).beginDocument(kind, head)
	}
}

func (d *fileDumper) startSection(name string) {
	if d.out != nil {
		d.out.beginSection(name)
	}
}

// printOrCountRecord prints one record, or only counts it if the viewer is not printing. It calls
// build, which converts the record for printing, only when needed.
func (d *fileDumper) printOrCountRecord(kind string, size int, build func() printableValue) error {
	d.records++
	if d.records%4096 == 0 && d.ctx.Err() != nil {
		return d.ctx.Err()
	}
	if d.out != nil {
		d.out.printRecord(kind, build())
		return nil
	}
	d.countRecord(kind, size)
	return nil
}

func (d *fileDumper) countRecord(kind string, size int) {
	s := d.stats[kind]
	if s == nil {
		s = new(recordStat)
		d.stats[kind] = s
	}
	s.count++
	s.bytes += int64(size)
}

// finishDump ends the viewer's output. Depending on the mode, it ends the printed document, prints
// the verification summary, or lists the record counts, most frequent first.
func (d *fileDumper) finishDump(summary string) {
	switch {
	case d.out != nil:
		d.out.endDocument()
	case d.checkOnly:
		fmt.Fprintf(d.w, "%s: %s\n", d.name, summary)
	default:
		kinds := slices.SortedFunc(maps.Keys(d.stats), func(a, b string) int {
			return cmp.Or(cmp.Compare(d.stats[b].count, d.stats[a].count), cmp.Compare(a, b))
		})
		for _, k := range kinds {
			s := d.stats[k]
			if s.bytes > 0 {
				fmt.Fprintf(d.w, "%12d %-20s %d bytes\n", s.count, k, s.bytes)
			} else {
				fmt.Fprintf(d.w, "%12d %s\n", s.count, k)
			}
		}
	}
}
