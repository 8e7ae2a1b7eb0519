package tidy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	link    = regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	code    = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	dropped = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// loadDocuments returns the text of every document, keyed by its path from the module root.
func loadDocuments(t *testing.T) map[string]string {
	pages := map[string]string{}
	top := os.DirFS("../../..")
	require.NoError(t, fs.WalkDir(top, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == "testdata" || name == "bin" || name != "." && strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case filepath.Ext(name) != ".md":
			return nil
		}
		text, err := fs.ReadFile(top, name)
		pages[name] = string(text)
		return err
	}))
	require.Contains(t, pages, "README.md")
	return pages
}

// headingAnchor returns the URL fragment that links to a heading.
func headingAnchor(heading string) string {
	return strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// Every file and heading that a document links to must exist.
func TestDocumentLinksResolve(t *testing.T) {
	pages := loadDocuments(t)
	for page, text := range pages {
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(text, ""), -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			_, err := os.Stat(filepath.Join("../../..", target))
			assert.NoError(t, err, "%s links to %s", page, m[1])
			if m[2] == "" {
				continue
			}
			var anchors []string
			for _, h := range heading.FindAllStringSubmatch(code.ReplaceAllString(pages[target], ""), -1) {
				anchors = append(anchors, headingAnchor(h[1]))
			}
			assert.Contains(t, anchors, m[2], "%s links to a heading of %s", page, target)
		}
	}
}

// Every page in docs must be listed in the nearest index.
func TestDocsIndexesAreComplete(t *testing.T) {
	pages := loadDocuments(t)
	for page := range pages {
		dir, name := filepath.Split(page)
		if !strings.HasPrefix(page, "docs/") || name == "README.md" {
			continue
		}
		if _, ok := pages[dir+"README.md"]; !ok {
			dir = "docs/"
		}
		assert.Contains(t, pages[dir+"README.md"], "("+strings.TrimPrefix(page, dir), "%sREADME.md doesn't link to %s", dir, page)
	}
}

var (
	testReferencePattern = regexp.MustCompile(
		"`[\\w/]*?(\\w+)\\.((?:Test|Fuzz|Benchmark)\\w+)[^\\w*]",
	) // matches package.TestName, but not wildcards such as TestX*
	testDeclPattern = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`)
)

// Every test that a document names with its package must exist.
func TestDocumentedTestsExist(t *testing.T) {
	tests := map[string]bool{}
	top := os.DirFS("../../..")
	require.NoError(t, fs.WalkDir(top, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(top, name)
		for _, f := range testDeclPattern.FindAllSubmatch(text, -1) {
			tests[filepath.Base(filepath.Dir(name))+"."+string(f[1])] = true
		}
		return err
	}))
	for page, text := range loadDocuments(t) {
		for _, m := range testReferencePattern.FindAllStringSubmatch(text, -1) {
			assert.True(t, tests[m[1]+"."+m[2]] || m[1] == "hdfs", "%s names %s.%s, which is not there", page, m[1], m[2])
		}
	}
}

// promiseStart matches the start of a paragraph, a list item or a table row.
var promiseStart = regexp.MustCompile(`\n\n|\n- |\n\| `)

func TestEverySecurityPromiseNamesATest(t *testing.T) {
	_, section, ok := strings.Cut(loadDocuments(t)["SECURITY.md"], "\n## Promises and their tests")
	require.True(t, ok)
	section, _, _ = strings.Cut(section, "\n## ")
	for _, text := range promiseStart.Split(section, -1) {
		isIntroduction := text == "" || strings.HasSuffix(text, ":") || strings.HasSuffix(text, "| Tests |") || strings.HasPrefix(text, "---")
		assert.True(t, isIntroduction || testReferencePattern.MatchString(text), "this promise names no test as `package.TestName`: %s", text)
	}
}
