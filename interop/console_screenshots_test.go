package interop

import (
	"bytes"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

var updateScreenshots = flag.Bool("pictures", false, "keep how the console looks now")

// checkScreenshots compares the web console's pages with golden screenshots at three window widths.
// The pages show the fixed data in testdata/console.
func (b *browser) checkScreenshots(t *testing.T, url string) {
	responses, err := os.ReadFile("testdata/console/responses.json")
	require.NoError(t, err)
	_, err = chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: fmt.Sprintf(
		"const said = %s; fetch = async (path) => new Response(JSON.stringify(said[path.replace(/^console.v1.|[?].*/g, '')]));", responses)})
	require.NoError(t, err)
	b.setColorScheme("light")
	b.runActions(chromedp.Navigate("about:blank"), chromedp.Navigate(url))
	for _, name := range []string{"overview", "datanodes", "redundancy", "activity"} {
		for _, width := range []int64{400, 900, 1400} {
			b.runActions(chromedp.EmulateViewport(width, 1000))
			b.visitPage("#/" + name)
			shot, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
			require.NoError(t, err)
			full, err := png.Decode(bytes.NewReader(shot))
			require.NoError(t, err)
			compareScreenshot(t, fmt.Sprintf("testdata/console/%s-%d.png", name, width), downsampleScreenshot(full))
		}
	}
	b.checkChartTimeAxis()
	b.checkStartupProgress()
	b.requireNoErrors("pictures")
}

// checkChartTimeAxis checks that a chart spans the selected period even if the server's uptime is
// shorter.
func (b *browser) checkChartTimeAxis() {
	b.t.Helper()
	for minutes, share := range map[string]float64{"60": 59. / 60, "240": 59. / 240} {
		b.visitPage("#/activity?for=" + minutes)
		require.Contains(b.t, []int{3, 4, 5}, evalJS[int](b, "document.querySelector('.axis').children.length"), minutes)
		require.InDelta(b.t, share, evalJS[float64](b, "document.querySelector('.line.line0').getBBox().width / 1000"), 0.01, "of %s minutes", minutes)
	}
	// By default, a chart's time axis spans the server's uptime. Shrink that to three minutes.
	evalJS[int](b, "said.activity.At = said.activity.At.map((t) => t / 20); 0")
	b.visitPage("#/activity")
	width := evalJS[float64](b, "document.querySelector('.line.line0').getBBox().width")
	require.Greater(b.t, width, 950.)
}

// checkStartupProgress checks the web console of a NameNode that is still loading its namespace.
func (b *browser) checkStartupProgress() {
	b.visitPage("#/activity")
	evalJS[int](b, `said.overview = { Starting: { percentComplete: 0.5, phases: [
		{ desc: 'Loading fsimage', status: 'COMPLETE', percentComplete: 1, elapsedTime: 2000 }, { desc: 'Loading edits', status: 'RUNNING', percentComplete: 0.25, elapsedTime: 90000 },
		{ desc: 'Safe mode', status: 'PENDING', percentComplete: 0, elapsedTime: 0 }] } }; 0`)
	text := b.visitPage("#/")
	for _, want := range []string{"The NameNode is starting", "50 % complete", "Loading edits", "running", "25 %", "2 min"} {
		require.Contains(b.t, text, want)
	}
	b.requirePageAccessibility("start")
}

// downsampleScreenshot averages each 10x10 square to one grey pixel, which hides anti-aliasing but
// not layout changes.
func downsampleScreenshot(full image.Image) *image.Gray {
	const n = 10
	size := full.Bounds().Size().Div(n)
	small := image.NewGray(image.Rectangle{Max: size})
	for y := range size.Y {
		for x := range size.X {
			sum := 0
			for i := range n * n {
				sum += int(color.GrayModel.Convert(full.At(x*n+i%n, y*n+i/n)).(color.Gray).Y)
			}
			small.SetGray(x, y, color.Gray{Y: uint8(sum / (n * n))})
		}
	}
	return small
}

// compareScreenshot compares an image with a golden file. To allow for other fonts, pixel
// brightness may differ by 1% on average.
func compareScreenshot(t *testing.T, file string, got *image.Gray) {
	t.Helper()
	if *updateScreenshots {
		var out bytes.Buffer
		require.NoError(t, png.Encode(&out, got))
		require.NoError(t, os.WriteFile(file, out.Bytes(), 0o644))
		return
	}
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	golden, err := png.Decode(bytes.NewReader(data))
	require.NoError(t, err)
	require.Equal(t, golden.Bounds(), got.Bounds(), file)
	sum := 0
	for i, v := range golden.(*image.Gray).Pix {
		sum += max(int(v)-int(got.Pix[i]), int(got.Pix[i])-int(v))
	}
	if off := float64(sum) / float64(len(got.Pix)); off > 2.55 {
		now := filepath.Join(os.TempDir(), "redoubt-"+filepath.Base(file))
		var out bytes.Buffer
		require.NoError(t, png.Encode(&out, got))
		require.NoError(t, os.WriteFile(now, out.Bytes(), 0o644))
		require.Fail(t, "the page looks different", "%s against %s: %.1f of 255. If that is meant: go test -run 'TestConsole$' -pictures", file, now, off)
	}
}
