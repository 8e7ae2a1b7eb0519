package config_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/node/authorize"
	"redoubt/internal/site"
	"redoubt/internal/test/golden"
)

// renderSettingsDoc generates docs/reference/configuration.md from its template in testdata.
func renderSettingsDoc(t *testing.T) string {
	data := struct {
		Hadoop, Redoubt, Rejected []*site.Key
		ServiceACLs               []string
		Ignored                   *config.IgnoredKeyIndex
	}{
		ServiceACLs: slices.Sorted(slices.Values(authorize.ServiceACLKeys())),
		Ignored:     config.IgnoredKeys(),
	}
	byName := func(a, b site.Key) int { return strings.Compare(a.Name, b.Name) }
	for _, k := range slices.SortedFunc(slices.Values(config.Table()), byName) {
		switch {
		case k.Unsupported != "":
			data.Rejected = append(data.Rejected, &k)
		case strings.HasPrefix(k.Name, "redoubt."):
			data.Redoubt = append(data.Redoubt, &k)
		default:
			data.Hadoop = append(data.Hadoop, &k)
		}
	}
	const name = "configuration.md.tmpl"
	funcs := template.FuncMap{"readers": listProgramsThatReadKey, "describe": describeKey, "sentence": formatAsMarkdownSentence}
	page, err := template.New(name).Funcs(funcs).ParseFiles("testdata/" + name)
	require.NoError(t, err)
	var b strings.Builder
	require.NoError(t, page.Execute(&b, data))
	return b.String()
}

// listProgramsThatReadKey lists the programs that read k.
func listProgramsThatReadKey(k *site.Key) string {
	var names []string
	for _, p := range []site.Program{config.NameNode, config.DataNode} {
		if k.IsReadBy(p) {
			names = append(names, string(p))
		}
	}
	if k.IsReadBy(config.Shell) {
		names = append(names, "client")
	}
	return strings.Join(names, ", ")
}

// describeKey returns the description of k with its allowed values. Java class names are omitted,
// because the descriptions explain them.
func describeKey(k *site.Key) string {
	text := formatAsMarkdownSentence(k.Doc)
	values := slices.DeleteFunc(slices.Clone(k.OneOf), func(v string) bool {
		return v == "" || strings.HasPrefix(v, "org.apache.")
	})
	if len(values) > 0 {
		text += " Values: `" + strings.Join(values, "`, `") + "`."
	}
	if k.PerNode && k.IsReadBy(config.NameNode) {
		text += " Per NameNode."
	}
	return text
}

var (
	markdownEscaper = strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`)
	docsPath        = regexp.MustCompile(`docs/(\w+/([\w-]+)\.md)`)
	leadingKey      = regexp.MustCompile(`^\w+\.\w`)
)

// formatAsMarkdownSentence turns a phrase of a help text or log message into a Markdown sentence.
func formatAsMarkdownSentence(phrase string) string {
	if !leadingKey.MatchString(phrase) {
		phrase = strings.ToUpper(phrase[:1]) + phrase[1:]
	}
	return docsPath.ReplaceAllString(markdownEscaper.Replace(phrase), "[$2](../$1)") + "."
}

func TestSettingsDocIsUpToDate(t *testing.T) {
	page := renderSettingsDoc(t)
	stored := golden.ReadOrUpdateFile(t, "../../docs/reference/configuration.md", []byte(page))
	require.Equal(t, page, string(stored), "run make docs-generate")
}
