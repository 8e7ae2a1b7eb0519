package report

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/redundancy/result"
)

// reportVariants returns complete, empty, partial and malicious reports. Tests share them, so that
// the model runs once for each. They must not modify them, and only one may use them in parallel.
var reportVariants = sync.OnceValue(func() map[string]*Report {
	one := sampleRun()
	one.Schemes = one.Schemes[5:6]
	short := sampleRun()
	short.Setup.Full = false
	ended := sampleRun()
	ended.Schemes[4] = result.SchemeResult{Scheme: result.Three, Title: result.Three.Title(), Err: `the run <script>alert("x")</script> ended & stopped`}
	zero := &result.Run{Setup: one.Setup, Schemes: []result.SchemeResult{{Scheme: result.None, Title: `<b>"none"</b>`}}}
	huge := sampleRun()
	for i := range huge.Schemes {
		huge.Schemes[i].Write.Rate, huge.Schemes[i].Faults[3].Repair.Seconds = 1e13, 1e7
	}
	untested := sampleRun()
	for i := range untested.Schemes {
		for j := range untested.Schemes[i].Faults {
			f := &untested.Schemes[i].Faults[j]
			*f = result.FaultResult{Fault: f.Fault, Title: f.Title, Untested: "no disk holds data of the run"}
		}
	}
	untested.Rounds = []result.Round{{Schemes: untested.Schemes}}
	untested.Interrupted = "interrupted in round 1 of 3, 2 replicas"
	wrong := sampleRun()
	wrong.Schemes[1].Faults[1].Survived.WrongBytes = 4096
	return map[string]*Report{
		"whole": sampleReport(), "one scheme": New(one), "ended early": New(ended), "nothing measured": New(zero),
		"no scheme": New(&result.Run{Setup: one.Setup}), "huge": New(huge), "wrong bytes": New(wrong),
		"untested": New(untested), "short": New(short),
	}
})

// TestPageIsSelfContained checks that the page has no scripts or external resources, escapes all
// text, and has unique IDs.
func TestPageIsSelfContained(t *testing.T) {
	for name, r := range reportVariants() {
		t.Run(name, func(t *testing.T) {
			var b bytes.Buffer
			require.NoError(t, r.WriteHTML(&b))
			page := b.String()
			for _, bad := range []string{"<script", "<link", "<img", "<iframe", "http://", "https://", "url(", "@import", "NaN", "+Inf", "-Inf", "ZgotmplZ", "%!"} {
				require.NotContains(t, page, bad)
			}
			require.Less(t, len(page), 500_000)
			seen := map[string]bool{}
			for _, m := range regexp.MustCompile(` id="([^"]+)"`).FindAllStringSubmatch(page, -1) {
				require.False(t, seen[m[1]], "id %s twice", m[1])
				seen[m[1]] = true
			}
			for _, m := range regexp.MustCompile(`(?:href="#|aria-labelledby=")([^"]+)"`).FindAllStringSubmatch(page, -1) {
				for id := range strings.FieldsSeq(m[1]) {
					require.True(t, seen[id], "%s is not there", id)
				}
			}
			body := strings.Replace(page, "<!doctype html>", "", 1)
			body = regexp.MustCompile(`<meta ([^>]*)>`).ReplaceAllString(body, `<meta $1/>`)
			body = regexp.MustCompile(`(?s)<style>.*?</style>`).ReplaceAllString(body, "")
			requireWellFormedXML(t, []byte(body))
		})
	}
}

// TestCorruptReadsAreReported checks that the report shows incorrectly read bytes prominently.
func TestCorruptReadsAreReported(t *testing.T) {
	r := reportVariants()["wrong bytes"]
	var b bytes.Buffer
	require.NoError(t, r.WriteHTML(&b))
	require.Contains(t, b.String(), "WRONG BYTES")
	b.Reset()
	require.NoError(t, r.WriteText(&b))
	require.Contains(t, b.String(), "WRONG BYTES")
}

var (
	textElement = regexp.MustCompile(`<text x="([-\d.]+)" y="([-\d.]+)" text-anchor="(\w+)" class="([^"]*)">(.*?)</text>`)
	rectElement = regexp.MustCompile(`<rect x="([-\d.]+)" y="([-\d.]+)" width="([-\d.]+)" height="([-\d.]+)"`)
	classes     = regexp.MustCompile(` class="([^"]*)"`)
)

func parseFloats(t *testing.T, all ...string) []float64 {
	var out []float64
	for _, s := range all {
		x, err := strconv.ParseFloat(s, 64)
		require.NoError(t, err)
		out = append(out, x)
	}
	return out
}

// TestChartsStayWithinBounds checks that text and bars stay inside the chart, that labels do not
// overlap, that every class has a style, and that every chart has a description.
func TestChartsStayWithinBounds(t *testing.T) {
	count := 0
	for name, r := range reportVariants() {
		for _, c := range r.Charts() {
			count++
			t.Run(name+"/"+c.Name, func(t *testing.T) {
				requireWellFormedXML(t, c.SVG())
				require.NotEmpty(t, c.Title)
				require.Greater(t, len(c.Desc), 40)
				requireWithinBounds(t, c.wide)
				requireWithinBounds(t, c.narrow)
			})
		}
	}
	require.Greater(t, count, 30)
}

func requireWithinBounds(t *testing.T, d drawing) {
	type box struct{ x1, y1, x2, y2 float64 }
	var boxes []box
	var texts []string
	for _, m := range textElement.FindAllStringSubmatch(d.svg, -1) {
		at := parseFloats(t, m[1], m[2])
		plain := regexp.MustCompile(`<[^>]+>`).ReplaceAllString(m[5], "")
		plain = html.UnescapeString(plain)
		w := 6.6 * float64(len([]rune(plain)))
		x := at[0]
		switch m[3] {
		case "middle":
			x -= w / 2
		case "end":
			x -= w
		}
		require.GreaterOrEqual(t, x, -1.0, plain)
		require.LessOrEqual(t, x+w, d.w+1, plain)
		require.LessOrEqual(t, at[1], d.h, plain)
		for i, o := range boxes {
			apart := x >= o.x2 || x+w <= o.x1 || at[1]-9 >= o.y2 || at[1] <= o.y1
			require.True(t, apart, "%q lies on %q", plain, texts[i])
		}
		boxes, texts = append(boxes, box{x, at[1] - 9, x + w, at[1]}), append(texts, plain)
	}
	for _, m := range rectElement.FindAllStringSubmatch(d.svg, -1) {
		at := parseFloats(t, m[1:5]...)
		require.True(t, at[0] >= -1 && at[0]+at[2] <= d.w+1 && at[1]+at[3] <= d.h, "%v", m[0])
	}
	for _, m := range classes.FindAllStringSubmatch(d.svg, -1) {
		for class := range strings.FieldsSeq(m[1]) {
			require.Contains(t, svgStyle, "."+class, "no style for it")
		}
	}
}

// relativeLuminance returns the relative luminance of a hex color, as defined by WCAG 2.
func relativeLuminance(t *testing.T, hex string) float64 {
	v, err := strconv.ParseUint(hex, 16, 32)
	require.NoError(t, err)
	part := func(shift uint) float64 {
		c := float64(v>>shift&255) / 255
		if c <= 0.04045 {
			return c / 12.92
		}
		return math.Pow((c+0.055)/1.055, 2.4)
	}
	return 0.2126*part(16) + 0.7152*part(8) + 0.0722*part(0)
}

// WCAG 2.1 AA requires 4.5:1 for text and 3:1 for markers and bars, in both the light and the dark
// theme.
func TestColorsHaveEnoughContrast(t *testing.T) {
	light, dark, ok := strings.Cut(svgStyle, "@media")
	require.True(t, ok)
	for theme, css := range map[string]string{"light": light, "dark": dark} {
		colour := map[string]float64{}
		for _, m := range regexp.MustCompile(`--([a-z0-9-]+): #([0-9a-f]{6})`).FindAllStringSubmatch(css, -1) {
			colour[m[1]] = relativeLuminance(t, m[2])
		}
		require.Len(t, colour, 22, theme)
		check := func(front, back string, least float64) {
			a, b := colour[front], colour[back]
			got := (max(a, b) + 0.05) / (min(a, b) + 0.05)
			require.GreaterOrEqual(t, got, least, "%s: %s on %s", theme, front, back)
		}
		for _, ink := range []string{"ink", "soft", "link"} {
			check(ink, "paper", 4.5)
			check(ink, "panel", 4.5)
		}
		for _, mark := range []string{"none", "two", "three", "node", "cluster", "both", "node2", "cluster2", "rs", "rs32", "s1", "s2", "s2b", "s3"} {
			check(mark, "paper", 3)
		}
	}
}

// The summary comes last in the text, so that it stays on screen, and its figures are in the CSV.
func TestSummaryEndsTextAndIsInCSV(t *testing.T) {
	r := reportVariants()["one scheme"]
	var text, summary, table bytes.Buffer
	require.NoError(t, r.WriteText(&text))
	require.NoError(t, r.WriteSummary(&summary))
	require.NoError(t, r.WriteCSV(&table))
	require.True(t, strings.HasSuffix(text.String(), summary.String()))
	require.Contains(t, table.String(), "run,raid5-cluster,,survives any nodes,1,nodes")
	require.Contains(t, table.String(), "run,raid5-cluster,2 nodes lost,expected loss,0.06,share")
}

// TestTextFitsATerminal checks that no line exceeds 80 characters and that wrapping loses no word.
func TestTextFitsATerminal(t *testing.T) {
	for name, r := range reportVariants() {
		var b bytes.Buffer
		require.NoError(t, r.WriteText(&b), name)
		require.NotContains(t, b.String(), "%!")
		for line := range strings.Lines(b.String()) {
			require.LessOrEqual(t, len([]rune(strings.TrimRight(line, "\n"))), 80, "%s: %q", name, line)
		}
		all := strings.Join(strings.Fields(b.String()), " ")
		for _, table := range r.Tables() {
			for _, head := range table.Head {
				for word := range strings.FieldsSeq(head) {
					require.Contains(t, all, word, "%s: %s", name, table.Name)
				}
			}
		}
		for _, table := range r.Tables() {
			for _, row := range table.Rows {
				require.Len(t, row, len(table.Head), "%s: %s", name, table.Name)
			}
			require.NotContains(t, fmt.Sprint(table.Rows), "NaN")
		}
		b.Reset()
		require.NoError(t, r.WriteCSV(&b))
	}
}

func TestNumberFormatting(t *testing.T) {
	for want, got := range map[string]string{
		"0": formatNumber(0), "1,235": formatNumber(1234.6), "12.3": formatNumber(12.34), "1.23": formatNumber(1.234),
		"0.012": formatNumber(0.0123), "1.2e7": formatNumber(12345678), "1.2e-5": formatNumber(0.0000123),
		"90.0 s": formatSeconds(90), "2.50 min": formatSeconds(150), "3.00 h": formatSeconds(3 * 3600),
		"5.00 d": formatSeconds(5 * 86400), "500 ms": formatSeconds(0.5),
		"1.50 TB": formatBytes(1.5e12), "12.0 B": formatBytes(12), ">99.9 %": formatPercent(0.99999), "100 %": formatPercent(1), "1.0e-5 %": formatPercent(1e-7),
		"-1,234": formatNumber(-1234), "1.0e7": formatTick(1e7), "2.5": formatTick(2.5), "10,000": formatTick(10000), "0.3": formatTick(axisTicks(0.5)[3]),
	} {
		require.Equal(t, want, got)
	}
}
