// Package beans compares a server's /jmx output with that of a real Hadoop server, for tests. The
// lists recorded from Hadoop are in the testdata of the server packages. Every missing bean or
// attribute must be listed in docs/reference/metrics.md with a reason.
package beans

import (
	"cmp"
	"encoding/json"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	// hostSpecificSuffix matches the parts of bean names that vary between hosts.
	hostSpecificSuffix = regexp.MustCompile(`(ForPort|DataNodeActivity|DataNodeVolume|FSDatasetState|HttpServer2|GarbageCollector).*`)
	quoted             = regexp.MustCompile("`([^`]+)`")
)

// CompareWithHadoop compares a server's /jmx with the attributes recorded from Hadoop. The test
// fails if an attribute has a different type, or is missing without a documented reason.
func CompareWithHadoop(t *testing.T, url, hadoopAttrsFile, exemptionsFile string) {
	resp, err := http.Get(url)
	require.NoError(t, err)
	defer resp.Body.Close()
	var reply struct{ Beans []map[string]any }
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&reply))
	ours := map[string]map[string]any{}
	for _, b := range reply.Beans {
		ours[hostSpecificSuffix.ReplaceAllString(b["name"].(string), "$1")] = b
	}
	left := readOmittedAttrRules(t, exemptionsFile)
	text, err := os.ReadFile(hadoopAttrsFile)
	require.NoError(t, err)
	all, have := 0, 0
	for line := range strings.Lines(string(text)) {
		name, attrs, ok := strings.Cut(strings.TrimSpace(line), "\t")
		if !ok || line[0] == '#' {
			continue
		}
		name = hostSpecificSuffix.ReplaceAllString(name, "$1")
		for _, a := range strings.Fields(attrs) {
			all++
			a, kind, _ := strings.Cut(a, ":")
			if value, ok := ours[name][a]; ok {
				have++
				assert.Contains(t, []string{"?", jsonTypeName(value)}, cmp.Or(kind, "number"), "the JSON type of %s::%s, which exporters rely on", name, a)
				continue
			}
			assert.True(t, slices.ContainsFunc(left, func(e omittedAttrRule) bool { return e.matches(name, a) }),
				"Hadoop has %s::%s: add it, or say in %s why it is left out", name, a, exemptionsFile)
		}
	}
	t.Logf("%d of Hadoop's %d attributes", have, all)
}

func jsonTypeName(v any) string {
	switch v.(type) {
	case float64:
		return "number"
	case string:
		return "string"
	case bool:
		return "boolean"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "null"
}

// QueryFirstBean returns the first JMX bean that matches query. It fails the test if there is none,
// because metrics exporters exit at startup in that case.
func QueryFirstBean(t *testing.T, url, query string) map[string]any {
	resp, err := http.Get(url + "?qry=" + query)
	require.NoError(t, err)
	defer resp.Body.Close()
	var reply struct{ Beans []map[string]any }
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&reply))
	require.NotEmpty(t, reply.Beans, query)
	return reply.Beans[0]
}

// omittedAttrRule matches JMX attributes that docs/reference/metrics.md lists as deliberately omitted.
type omittedAttrRule struct{ beans, attrs []string }

func (r *omittedAttrRule) matches(bean, attr string) bool {
	match := func(patterns []string, name string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool {
			ok, err := path.Match(p, name)
			return ok && err == nil
		})
	}
	return match(r.beans, bean) && match(r.attrs, attr)
}

func readOmittedAttrRules(t *testing.T, name string) (list []omittedAttrRule) {
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	words := func(cell string) (out []string) {
		for _, m := range quoted.FindAllStringSubmatch(cell, -1) {
			out = append(out, strings.Fields(m[1])...)
		}
		return out
	}
	for line := range strings.Lines(string(text)) {
		if cells := strings.Split(line, "|"); len(cells) == 5 {
			list = append(list, omittedAttrRule{words(cells[1]), words(cells[2])})
		}
	}
	return list
}
