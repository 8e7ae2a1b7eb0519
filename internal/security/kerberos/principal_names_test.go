package kerberos

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRulesMapPrincipalsToUsers(t *testing.T) {
	rules, err := ParseRules(`
		RULE:[2:$1@$0]([nd]n@EXAMPLE.COM)s/.*/hdfs/
		RULE:[1:$1@$0](.*@PARTNER\.COM)s/@.*///L
		RULE:[2:$1;$2](.*;admin)s/;admin$//
		RULE:[1:$1@$0](.*@DOTS\.COM)s/[.@]/_/g
		RULE:[1:$1@$0](.*@ONCE\.COM)s/([a-z]+)[.@][A-Z.]*/$1x/
		RULE:[1:$1@$0](.*@KEPT\.COM)
		DEFAULT`, "EXAMPLE.COM")
	require.NoError(t, err)
	for principal, want := range map[string]string{
		"alice":                   "alice",
		"alice@EXAMPLE.COM":       "alice",
		"hive/host@EXAMPLE.COM":   "hive",
		"nn/host@EXAMPLE.COM":     "hdfs",
		"xnn/host@EXAMPLE.COM":    "xnn",
		"Carol@PARTNER.COM":       "carol",
		"joe/admin@ANY.COM":       "joe",
		"a.b@DOTS.COM":            "a_b_DOTS_COM",
		"eve@ONCE.COM":            "evex",
		"alice@OTHER.COM":         "No rules applied to alice@OTHER.COM",
		"alice@example.com":       "No rules applied to alice@example.com",
		"nn/host@EXAMPLE.COM.org": "No rules applied to nn/host@EXAMPLE.COM.org",
		"eve@KEPT.COM":            "Non-simple name eve@KEPT.COM after auth_to_local rule 6",
		"a/b/c@EXAMPLE.COM":       "Malformed Kerberos name: a/b/c@EXAMPLE.COM",
		"a@b@EXAMPLE.COM":         "Malformed Kerberos name: a@b@EXAMPLE.COM",
		"":                        "Malformed Kerberos name: ",
	} {
		got, err := rules.ShortName(principal)
		if err != nil {
			got = err.Error()
		}
		require.Equal(t, want, got, principal)
	}
	for _, bad := range []string{"RULE", "RULE:[:$1]", "RULE:[1:$1]([)", "DEFAULT default", "RULE:[1:$1]s/a/b"} {
		_, err := ParseRules(bad, "EXAMPLE.COM")
		require.ErrorContains(t, err, "Invalid rule", bad)
	}
}

func TestPrincipalPatternMatching(t *testing.T) {
	require.Equal(t, "dn/a.example@R", ReplaceHostPlaceholder("dn/_HOST@R", "A.Example"))
	require.Equal(t, "dn/b@R", ReplaceHostPlaceholder("dn/b@R", "a"))
	for principal, want := range map[string]bool{"dn/a.example@R.COM": true, "dn@R.COM": false, "dn/a/b@R.COM": false,
		"dn/a@RxCOM": false, "xdn/a@R.COM": false, "dn/a@R.COM\n": false} {
		require.Equal(t, want, MatchesPrincipal("dn/_HOST@R.COM", principal), principal)
	}
}

func FuzzAuthToLocalRules(f *testing.F) {
	f.Add("RULE:[2:$1@$0](.*)s/a/$1/g/L DEFAULT", "a/b@R")
	f.Fuzz(func(t *testing.T, text, principal string) {
		if rules, err := ParseRules(text, "R"); err == nil {
			if user, err := rules.ShortName(principal); err == nil {
				require.Regexp(t, `^[^/@]+$`, user)
			}
		}
	})
}

func TestAuthToLocalRulesMatchHadoop(t *testing.T) {
	table, err := os.ReadFile("testdata/rules.txt")
	require.NoError(t, err)
	mapUser := func(rule, principal string) string {
		rules, err := ParseRules(rule, "EXAMPLE.COM")
		if err != nil {
			return "INVALID"
		}
		user, err := rules.ShortName(principal)
		if err != nil {
			return "DENIED"
		}
		return user
	}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if fields[0] != "#" {
			assert.Equal(t, fields[2], mapUser(fields[0], fields[1]), line)
		}
	}
}

// TestUnsupportedJavaRegexpIsRejected covers valid Java patterns that regexp2 would read
// differently.
func TestUnsupportedJavaRegexpIsRejected(t *testing.T) {
	for _, pattern := range []string{`(?x)a b`, `(?U)\w`, `\p{IsLatin}`, `\h`, `\v`, `\0101`} {
		_, err := ParseRules("RULE:[1:$1]s/"+pattern+"/x/", "R")
		require.ErrorContains(t, err, "support", pattern)
	}
}
