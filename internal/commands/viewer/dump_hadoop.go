package viewer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/viewer/hadoopview"
	"redoubt/internal/hadoop/format"
	"redoubt/vfs"
)

func (v *viewerOptions) dumpHadoopImage(ctx context.Context, e *cli.Env, path string) error {
	if err := v.selectProcessor("Hadoop's images", hadoopImageProcessors); err != nil {
		return err
	}

	img, err := format.OpenImage(vfs.OS(), path)
	if err != nil {
		return err
	}
	defer img.Close()

	if v.processor == "check" {
		return v.writeOutput(ctx, e, func(w *bufio.Writer) error { return checkHadoopImage(w, img) })
	}
	return v.printLikeHadoop(ctx, e, img)
}

// printLikeHadoop prints an image of either kind with one of Hadoop's processors.
func (v *viewerOptions) printLikeHadoop(ctx context.Context, e *cli.Env, img hadoopview.Image) error {
	return v.writeOutput(ctx, e, func(w *bufio.Writer) error {
		switch strings.ToLower(v.processor) {
		case "delimited":
			return hadoopview.WriteDelimited(ctx, w, img, v.delimited)
		case "filedistribution":
			return hadoopview.WriteDistribution(ctx, w, img, v.distribution)
		}
		return hadoopview.WriteImageXML(w, img)
	})
}

func checkHadoopImage(w io.Writer, img *format.Image) error {
	digest := "the MD5 digest matches"
	if err := img.VerifyDigest(vfs.OS()); errors.Is(err, fs.ErrNotExist) {
		digest = "there is no .md5 file to compare with"
	} else if err != nil {
		return err
	}
	if err := img.Verify(); err != nil {
		return err
	}

	fmt.Fprintf(w, "%s: valid Hadoop image of transaction %d, layout version %d, %d inodes; %s\n",
		filepath.Base(img.Path), img.TxID, img.Layout, img.NumInodes, digest)
	return nil
}

func (v *viewerOptions) dumpHadoopEdits(ctx context.Context, e *cli.Env, path string) error {
	if err := v.selectProcessor("Hadoop's edit logs", hadoopEditsProcessors); err != nil {
		return err
	}

	segment, err := format.OpenSegment(vfs.OS(), path)
	if err != nil {
		return err
	}
	defer segment.Close()

	read := func(visit func(*format.Edit) error) error {
		err := v.readHadoopEdits(ctx, e, segment, visit)
		if end := segment.End(); end.Torn {
			fmt.Fprintf(e.Stderr, "%s: %s: ignored a torn tail at offset %d\n",
				v.command, path, end.Offset)
		}
		return err
	}

	return v.writeOutput(ctx, e, func(w *bufio.Writer) error {
		switch v.processor {
		case "stats":
			return hadoopview.WriteEditStats(w, segment.Layout, read)
		case "check":
			return checkHadoopEdits(ctx, w, path)
		}
		return hadoopview.WriteEditsXML(w, segment.Layout, read)
	})
}

// readHadoopEdits passes the edits of segment to visit, applying --recover and --fix-txids.
func (v *viewerOptions) readHadoopEdits(
	ctx context.Context, e *cli.Env, segment *format.SegmentReader, visit func(*format.Edit) error,
) error {
	var last dfs.TxID
	for ctx.Err() == nil {
		edit, err := segment.Next()
		if err == nil {
			if v.fixTxIDs && last != 0 {
				edit.TxID = last + 1
			}
			last = edit.TxID
			err = visit(edit)
		} else if err != io.EOF && v.skipDamage {
			fmt.Fprintf(e.Stderr, "%s: skipping: %v\n", v.command, err)
			err = segment.SkipDamage()
		}

		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func checkHadoopEdits(ctx context.Context, w io.Writer, path string) error {
	var count dfs.TxID
	end, err := format.ReadSegment(vfs.OS(), path, func(*format.Edit) error {
		count++
		return ctx.Err()
	})
	if err != nil {
		return err
	}

	content := "no transactions"
	if count > 0 {
		content = fmt.Sprintf("transactions %d to %d", end.Last-count+1, end.Last)
	}
	if end.Torn {
		content += fmt.Sprintf(", then a torn tail at offset %d", end.Offset)
	}
	fmt.Fprintf(w, "%s: valid Hadoop segment, %s\n", filepath.Base(path), content)
	return nil
}
