package interop

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

var consoleAt = flag.String("console", "", "address of a large NameNode's console, for TestConsoleSpeed")

// timingScript is JavaScript that measures two times in milliseconds: until a page's first paint,
// and until it is complete. Its function drawn times a user action, and loaded times a navigation.
const timingScript = `
const painted = () => new Promise((done) => requestAnimationFrame(() => // behind the frame, and before what the page does next
	scheduler.postTask(() => done(performance.now()), { priority: 'user-blocking' })));
const watch = (from, act) => new Promise((done) => {
	let seen;
	const look = new MutationObserver((changes) => {
		const main = document.querySelector('main');
		if (!main?.querySelector('h1')) return;
		if (changes.some((c) => c.type === 'childList' && main.contains(c.target))) seen ??= painted();
		if (main.hasAttribute('aria-busy')) return;
		seen ??= painted(); // the same page as before
		look.disconnect();
		Promise.all([seen, painted()]).then((times) => done(times.map((t) => t - from)));
	});
	look.observe(document, { subtree: true, childList: true, attributes: true, attributeFilter: ['aria-busy'] });
	act?.();
});
window.drawn = (act) => watch(performance.now(), act);
window.loaded = watch(0);
`

// TestConsoleSpeed measures page load times. See docs/contributing/benchmarking.md.
func TestConsoleSpeed(t *testing.T) {
	if *consoleAt == "" {
		t.Skip("skipping the speed of the console: no -console was given")
	}
	b := openBrowser(t, findBrowser(t))
	_, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: timingScript})
	require.NoError(t, err)
	b.runActions(chromedp.EmulateViewport(1280, 900), chromedp.Navigate(*consoleAt))
	evalJS[string](b, pageTextPromise)

	took := paintTimes{}
	b.measurePageLoadTimes(took)
	for _, how := range []string{"opened first", "opened again"} {
		for range speedRounds {
			for _, where := range speedPages {
				if how == "opened first" {
					_, err := chromedp.Call(b.ctx, network.ClearBrowserCache, cdp.Empty{})
					require.NoError(t, err)
				}
				evalJS[string](b, fmt.Sprintf("location.hash = %q; ", where)+pageTextPromise)
				_, err := chromedp.Call(b.ctx, page.Reload, page.ReloadParams{})
				require.NoError(t, err)
				took[where+" "+how] = append(took[where+" "+how], evalJS[[]float64](b, "loaded"))
			}
		}
	}
	for _, what := range slices.Sorted(maps.Keys(took)) {
		var list [2][]float64
		for _, times := range took[what] {
			list[0], list[1] = append(list[0], times[0]), append(list[1], times[1])
		}
		slices.Sort(list[0])
		slices.Sort(list[1])
		n := len(list[0])
		t.Logf("%-32s seen %4.0f (worst %4.0f) ms, whole %4.0f (%4.0f) ms", what, list[0][n/2], list[0][n-1], list[1][n/2], list[1][n-1])
	}
}

// paintTimes maps each web console action to its measurements. A measurement is two times in
// milliseconds: until the page's first paint, and until the page is complete.
type paintTimes map[string][][]float64

const speedRounds = 5

var speedPages = []string{"#/", "#/files", "#/files/big", "#/datanodes", "#/redundancy", "#/snapshots", "#/activity", "#/log", "#/audit"}

// measurePageLoadTimes times loading each console page, and paging through a large directory.
func (b *browser) measurePageLoadTimes(results paintTimes) {
	act := func(what, action string) {
		results[what] = append(results[what], evalJS[[]float64](b, fmt.Sprintf("drawn(() => { %s })", action)))
	}
	visit := func(page string) string { return fmt.Sprintf("location.hash = %q", page) }
	for range speedRounds {
		for _, page := range speedPages {
			act(page+" by a link", visit(page))
		}
		act("big: first page", visit("#/files/big"))
		for range 3 {
			act("big: next page", "document.querySelector('.next').click()")
		}
		act("big: back", "history.back()")
		act("big: from the middle", visit("#/files/big?after=f8"))
		act("big: a letter to find", "{ const f = document.querySelector('.drop [type=search]'); f.value = 'f7'; f.oninput({ target: f }); }")
	}
}
