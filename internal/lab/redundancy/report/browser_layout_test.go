package report

import (
	"bytes"
	"context"
	"fmt"
	"html"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/long"
)

// screenWidths are the viewport widths, in pixels, at which nothing may be clipped.
var screenWidths = []int{400, 800, 1200}

// findChromium returns the path of a Chromium binary, or "" if there is none.
func findChromium() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome", "chrome-headless-shell"} {
		if p, err := exec.LookPath(name); err == nil {
			return p
		}
	}
	return ""
}

// overflowScript is JavaScript that inspects a report in an iframe, and lists the elements that
// stick out of the frame or are clipped.
const overflowScript = `<script>
onload = () => document.querySelectorAll("iframe").forEach(frame => {
  const doc = frame.contentDocument, wide = doc.documentElement.clientWidth, bad = [];
  doc.querySelectorAll("details").forEach(d => d.open = true);
  let seen = 0;
  if (doc.documentElement.scrollWidth > wide) bad.push("the page scrolls sideways: " + doc.documentElement.scrollWidth);
  doc.querySelectorAll("body *").forEach(e => {
    const r = e.getBoundingClientRect();
    if (r.width == 0 || r.height == 0) return;
    seen++;
    const name = e.tagName + " " + (e.textContent || "").trim().slice(0, 40);
    if (r.right > wide + 1 || r.left < -1) bad.push(name + " from " + r.left + " to " + r.right);
    if (!(e instanceof doc.defaultView.SVGElement) && e.scrollWidth > e.clientWidth + 1 && e.clientWidth > 0 && getComputedStyle(e).display != "inline")
      bad.push(name + " is " + e.scrollWidth + " wide in " + e.clientWidth);
    const svg = e.closest("svg");
    if (e.tagName == "text" && svg) {
      const b = svg.getBoundingClientRect();
      if (r.left < b.left - 1 || r.right > b.right + 1 || r.top < b.top - 1 || r.bottom > b.bottom + 1) bad.push(name + " is outside of its picture");
      if (parseFloat(getComputedStyle(e).fontSize) * b.width / svg.viewBox.baseVal.width < 7) bad.push(name + " is too small to read");
    }
  });
  const out = document.createElement("pre");
  out.className = "found"; out.textContent = wide + " wide, " + seen + " elements\n" + bad.join("\n");
  document.body.append(out);
});
</script>`

var overflowResultPattern = regexp.MustCompile(`(?s)<pre class="found">(\d+) wide, (\d+) elements\n?(.*?)</pre>`)

// TestPageFitsEveryScreen checks in Chromium, if it is installed, that nothing is clipped and no
// chart is too small at phone, tablet and desktop widths.
func TestPageFitsEveryScreen(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	chromium := findChromium()
	if chromium == "" {
		t.Skip("no Chromium here; TestPageHasNoFixedWidths looks at the style alone")
	}
	all := reportVariants()
	for name, write := range map[string]func(io.Writer) error{"whole": all["whole"].WriteHTML,
		"untested": all["untested"].WriteHTML, "huge": all["huge"].WriteHTML, "tasks": sampleProcessGroupResults().WriteHTML} {
		if name != "whole" && !long.Enabled() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			var page bytes.Buffer
			require.NoError(t, write(&page))
			screens := screenWidths
			if name == "tasks" {
				screens = screens[:1] // one width suffices, as the tasks page shares the main layout
			}
			all := overflowResultPattern.FindAllStringSubmatch(renderInBrowser(t, chromium, page.String(), screens...), -1)
			require.Len(t, all, len(screens), "the browser has not measured everything")
			for i, m := range all {
				require.Greater(t, len(m[2]), 2, "%s elements", m[2])
				require.InDelta(t, screens[i], parseFloats(t, m[1])[0], 20, "the frame's width, less a scroll bar")
				require.Empty(t, strings.TrimSpace(html.UnescapeString(m[3])), "%d wide", screens[i])
			}
		})
	}
}

// TestLayoutOverflowIsDetected checks that the browser-side layout check reports a page that
// overflows.
func TestLayoutOverflowIsDetected(t *testing.T) {
	long.SkipUnlessEnabled(t)
	t.Parallel()
	chromium := findChromium()
	if chromium == "" {
		t.Skip("no Chromium here")
	}
	m := overflowResultPattern.FindStringSubmatch(
		renderInBrowser(
			t,
			chromium,
			`<!doctype html><body><p style="width:600px">wide</p><div style="width:100px;overflow:hidden"><b style="display:inline-block;width:200px">cut</b></div>`,
			400,
		),
	)
	require.NotNil(t, m)
	require.Contains(t, m[3], "the page scrolls sideways")
	require.Contains(t, m[3], "DIV cut is 200 wide in 100")
}

// renderInBrowser loads page in frames of the given widths and returns the DOM after overflowScript
// has run. If REPORT_SHOTS names a directory, it saves screenshots there.
func renderInBrowser(t *testing.T, chromium, page string, widths ...int) string {
	dir := t.TempDir()
	file := filepath.Join(dir, "frame.html")
	write := func(widths ...int) {
		text := `<!doctype html><meta charset="utf-8"><body style="margin:0">` + overflowScript
		for _, w := range widths {
			text += fmt.Sprintf(`<iframe style="border:0;display:block;width:%dpx;height:16000px" srcdoc="%s"></iframe>`, w, html.EscapeString(page))
		}
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	run := func(args ...string) string {
		args = append(
			[]string{
				"--headless",
				"--no-sandbox",
				"--disable-gpu",
				"--disable-dev-shm-usage",
				"--no-first-run",
				"--user-data-dir=" + filepath.Join(dir, "profile"),
			},
			args...)
		cmd := exec.CommandContext(ctx, chromium, append(args, "file://"+file)...)
		out, err := cmd.Output()
		require.NoError(t, err)
		return string(out)
	}
	if shots := os.Getenv("REPORT_SHOTS"); shots != "" {
		for _, w := range widths {
			write(w)
			name := fmt.Sprintf("%s-%d.png", strings.NewReplacer("/", "-", " ", "-").Replace(t.Name()), w)
			run("--hide-scrollbars", fmt.Sprintf("--window-size=%d,9000", max(500, w)), "--screenshot="+filepath.Join(shots, name))
		}
	}
	write(widths...)
	return run("--dump-dom", "--window-size=1300,1000")
}

// TestPageHasNoFixedWidths checks the CSS without a browser: nothing scrolls or is hidden, nothing
// is wider than a phone, and every table and chart has a narrow layout.
func TestPageHasNoFixedWidths(t *testing.T) {
	for _, bad := range []string{"overflow-x", "overflow: hidden", "overflow: auto", "nowrap", "min-width: 560px"} {
		require.NotContains(t, pageStyle, bad)
	}
	for _, m := range regexp.MustCompile(`(?:^|[;{ ])(?:min-)?width: (\d+)px`).FindAllStringSubmatch(pageStyle, -1) {
		require.LessOrEqual(t, len(m[1]), 2, m[0])
	}
	var b bytes.Buffer
	require.NoError(t, sampleReport().WriteHTML(&b))
	page := b.String()
	require.Equal(t, strings.Count(page, `class="wide"`), strings.Count(page, `class="narrow"`))
	require.Positive(t, strings.Count(page, `class="narrow"`))
	cells := strings.Count(page, "<td")
	require.Equal(t, cells, strings.Count(page, "data-head="), "every cell names its column")
}
