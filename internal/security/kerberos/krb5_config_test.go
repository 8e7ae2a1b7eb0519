package kerberos

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/stretchr/testify/require"

	"redoubt/internal/test/realm"
)

// writeFiles writes files to a new directory and returns its path. The placeholder DIR in their
// contents is replaced by that path.
func writeFiles(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, text := range files {
		file := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o644))
	}
	return dir
}

func parseKrb5ConfText(t *testing.T, text string) (*Config, error) {
	return ReadConfig(filepath.Join(writeFiles(t, map[string]string{"krb5.conf": text}), "krb5.conf"))
}

// TestLoginWithStockKrb5Confs logs in with krb5.conf files like those that distributions and
// installers write.
func TestLoginWithStockKrb5Confs(t *testing.T) {
	const realms = "[realms]\n EXAMPLE.COM = {\n  kdc = KDC\n  admin_server = KDC\n }\n"
	const cryptoPolicies = "[libdefaults]\npermitted_enctypes = aes256-cts-hmac-sha384-192 aes256-cts-hmac-sha1-96\n"
	r := newRealmFixture(t)
	for name, files := range map[string]map[string]string{
		"RHEL 9": {
			"krb5.conf": `# comment
includedir DIR/krb5.conf.d/
[logging]
    default = FILE:/var/log/krb5libs.log
[libdefaults]
    dns_lookup_realm = false
    ticket_lifetime = 24h
    renew_lifetime = 7d
    forwardable = true
    pkinit_anchors = FILE:/etc/pki/tls/certs/ca-bundle.crt
    spake_preauth_groups = edwards25519
    dns_canonicalize_hostname = fallback
    qualify_shortname = ""
#    default_realm = OTHER.COM
    default_ccache_name = KEYRING:persistent:%{uid}
[realms]
# OTHER.COM = {
# }
[domain_realm]
`,
			"krb5.conf.d/crypto-policies":    cryptoPolicies,
			"krb5.conf.d/kcm_default_ccache": "[libdefaults]\n    default_ccache_name = KCM:\n",
			"krb5.conf.d/site.conf":          "[libdefaults]\ndefault_realm = EXAMPLE.COM\n" + realms,
			"krb5.conf.d/a.conf~":            "[libdefaults]\ndefault_realm = OTHER.COM\n",
			"krb5.conf.d/.a.conf":            "[libdefaults]\ndefault_realm = OTHER.COM\n",
			"krb5.conf.d/#a#":                "[libdefaults]\ndefault_realm = OTHER.COM\n",
		},
		"Debian": {"krb5.conf": `[libdefaults]
	default_realm = EXAMPLE.COM
	kdc_timesync = 1
	ccache_type = 4
	proxiable = true
	v4_name_convert = {
		host = {
			rcmd = host
		}
	}
	fcc-mit-ticketflags = true
` + realms + "[login]\n\tkrb4_convert = true\n"},
		"SUSE in a container": {"krb5.conf": "includedir  DIR/krb5.conf.d\n[libdefaults]\n rdns = off\n" +
			" verify_ap_req_nofail = true\n default_realm = EXAMPLE.COM\n" + realms + "[logging]\n default = SYSLOG:NOTICE:DAEMON"},
		"Alpine": {"krb5.conf": "[logging]\n# default = FILE:/log\n\n[libdefaults]\n ticket_lifetime = 24h\n" +
			" default_realm = EXAMPLE.COM\n" + realms},
		"FreeIPA": {
			"krb5.conf": `includedir DIR/sss/
[libdefaults]
  default_realm = EXAMPLE.COM
  udp_preference_limit = 0
[realms]
  EXAMPLE.COM = {
    kdc = KDC
    master_kdc = KDC
    pkinit_pool = FILE:/var/lib/ipa-client/pki/ca-bundle.pem

  }
[dbmodules]
  EXAMPLE.COM = {
    db_library = ipadb.so
  }
`,
			"sss/krb5_libdefaults": "[libdefaults]\n canonicalize = true\n",
			"sss/localauth_plugin": "[plugins]\n localauth = {\n  module = sssd:/usr/lib64/x.so\n }\n",
			"sss/domain_realm":     "[domain_realm]\n[capaths]\nAD.COM = {\n  EXAMPLE.COM = AD.COM\n}\n",
			"sss/realm":            "[realms]\nEXAMPLE.COM = {\n pkinit_eku_checking = kpServerAuth\n}\n",
		},
		"Active Directory": {"krb5.conf": "\ufeff" + strings.ReplaceAll(`[libdefaults]
default_realm = "EXAMPLE.COM"
forwardable = on
noaddresses = false
kdc_timesync = true
preferred_preauth_types = 17, 16
default_tkt_enctypes = aes256-cts, rc4-hmac
ticket_lifetime = 10h 0m 0s
[realms]
EXAMPLE.COM =
{
  kdc = 127.0.0.1:1 KDC
  auth_to_local = RULE:[1:$1@$0](^[a-z]{2,}@AD$)s/@.*//
  auth_to_local_names = {
    carol = c
  }
}
`, "\n", "\r\n")},
		"Ambari": {"krb5.conf": `
[libdefaults]
  renew_lifetime = 7d
  default_realm = EXAMPLE.COM
  dns_lookup_kdc = false
  default_ccache_name = /tmp/krb5cc_%{uid}
  #default_tgs_enctypes = aes des3-cbc-sha1 rc4 des-cbc-md5
[logging]
  kdc = FILE:/var/log/krb5kdc.log
` + realms},
	} {
		t.Run(name, func(t *testing.T) {
			for file, text := range files {
				files[file] = strings.ReplaceAll(text, "KDC", r.Addr().String())
			}
			conf, err := ReadConfig(filepath.Join(writeFiles(t, files), "krb5.conf"))
			require.NoError(t, err)
			login, err := LoginFromKeytab(conf, "alice", r.WriteKeytabFile("alice"))
			require.NoError(t, err)
			_, err = login.InitiateGSSContext(service)
			require.NoError(t, err)
		})
	}
}

func TestKrb5ConfValuePrecedence(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"first": `[libdefaults]
default_realm = A ; the first counts
default_realm = WRONG
include DIR/included
clockskew = 1:02:03
[realms]
A = {
 kdc = a1, [::1] [::2]:750
 kdc = tcp/a2:89
 kdc = https://proxy/kdc
 nested = {
  kdc = wrong
 }
}
FINAL = {
 kdc = f
}*
ONE = { kdc = o }
[domain_realm]
example.com = A
.example.com = DOT
host.example.com = HOST
Other.Org = A
`,
		"included": "[libdefaults]\ndefault_realm = WRONG\nticket_lifetime = soon\n[realms]\nA = {\n kdc = a0\n}\n",
		"second": "[libdefaults]\nclockskew = 1\n[realms]\nA = {\n kdc = a3\n kdc = a1\n}\nFINAL = {\n kdc = wrong\n}\n" +
			"[domain_realm]\nexample.com = WRONG\n",
	})
	var files []string
	for _, name := range []string{"missing", "first", "second"} {
		files = append(files, filepath.Join(dir, name))
	}
	c, err := ReadConfig(strings.Join(files, string(filepath.ListSeparator)))
	require.NoError(t, err)
	require.Equal(t, "A", c.Realm())
	require.Equal(t, time.Hour+2*time.Minute+3*time.Second, c.LibDefaults.Clockskew)
	require.True(t, c.LibDefaults.DNSLookupKDC)
	kdcs := map[string][]string{}
	for _, r := range c.Realms {
		kdcs[r.Realm] = r.KDC
	}
	require.Equal(t, map[string][]string{
		"A":     {"a0:88", "a1:88", "[::1]:88", "[::2]:750", "a2:89", "a3:88"},
		"FINAL": {"f:88"},
		"ONE":   {"o:88"},
	}, kdcs)
	for host, want := range map[string]string{
		"example.com": "A", "x.y.example.com": "DOT", "HOST.example.com.": "HOST", "x.other.org": "A", "org": "",
	} {
		require.Equal(t, want, c.RealmForHost(host), host)
	}
	require.Len(t, c.Warnings, 2)
	require.Contains(t, c.Warnings[0], "included:3: ticket_lifetime = soon is invalid")
	require.Contains(t, c.Warnings[1], "first:10: the KDC https://proxy/kdc is skipped")
}

func TestKrb5DurationsAreParsed(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"300": 5 * time.Minute, "1d 2h": 26 * time.Hour, "90m5s": 90*time.Minute + 5*time.Second,
		"36:00": 36 * time.Hour, "1-01:00:00": 25 * time.Hour, "-5": 0, "h": 0,
	} {
		got, _ := parseDuration(text)
		require.Equal(t, want, got, text)
	}
}

func TestInvalidKrb5ConfIsRejected(t *testing.T) {
	for text, want := range map[string]string{
		"[libdefaults]\ndefault_realm A": `krb5.conf:2: want KEY = VALUE, not "default_realm A"`,
		"[realms]\n}":                    "krb5.conf:2: unmatched }",
		"[realms":                        "krb5.conf:1: a ] is missing",
	} {
		_, err := parseKrb5ConfText(t, text)
		require.ErrorContains(t, err, want)
	}
	c, err := parseKrb5ConfText(t, "[libdefaults]\n")
	require.NoError(t, err)
	_, err = LoginFromKeytab(c, "alice", "alice.keytab")
	require.ErrorContains(t, err, "set default_realm")
}

func TestDefaultTicketCache(t *testing.T) {
	t.Setenv("KRB5CCNAME", "")
	r := newRealmFixture(t)
	cache, err := r.TicketCache("alice")
	require.NoError(t, err)
	uid := strconv.Itoa(os.Getuid())
	dir := filepath.Dir(r.WriteFile("cc_"+uid, cache))
	c, err := parseKrb5ConfText(t, "[libdefaults]\ndefault_ccache_name = FILE:"+dir+"/cc_%{uid}")
	require.NoError(t, err)
	login, err := LoginFromTicketCache(c, "")
	require.NoError(t, err)
	login.Close()

	c, err = parseKrb5ConfText(t, "[libdefaults]\ndefault_ccache_name = KEYRING:persistent:%{uid}")
	require.NoError(t, err)
	require.Equal(t, "/tmp/krb5cc_"+uid, c.defaultTicketCachePath())
}

func TestWrongKeytabVersionsAreTolerated(t *testing.T) {
	r := newRealmFixture(t)
	// The helper "entries" returns a keytab's entries with the given key version and age.
	entries := func(file []byte, version uint8, age time.Duration) []keytab.Entry {
		keys := keytab.New()
		require.NoError(t, keys.Unmarshal(file))
		for i := range keys.Entries {
			keys.Entries[i].KVNO8 = version
			keys.Entries[i].KVNO = uint32(version)
			keys.Entries[i].Timestamp = time.Now().Add(-age)
		}
		return keys.Entries
	}
	right := r.Keytab("alice")
	wrong := realm.Start(t).Keytab("alice")
	for name, list := range map[string][]keytab.Entry{
		"another version":         entries(right, 7, 0),
		"version 0":               entries(right, 0, 0),
		"old key merged later":    slices.Concat(entries(right, 2, time.Hour), entries(wrong, 1, 0)),
		"old key, higher version": slices.Concat(entries(right, 1, 0), entries(wrong, 9, 0)),
		"one version twice":       slices.Concat(entries(right, 1, time.Hour), entries(wrong, 1, 0)),
		"right key of one type":   slices.Concat(entries(right, 2, 0)[1:], entries(wrong, 1, 0)),
	} {
		keys := keytab.New()
		keys.Entries = list
		file, err := keys.Marshal()
		require.NoError(t, err)
		login, err := LoginFromKeytab(r.conf, "alice", "FILE:"+r.WriteFile("keytab", file))
		require.NoError(t, err, name)
		require.NoError(t, login.EnsureTGT(), name)
	}
}

// FuzzKrb5ConfParser checks that no line makes the parser panic.
func FuzzKrb5ConfParser(f *testing.F) {
	f.Add("[realms]*\nA* =\n{ kdc = 'a' }*\nB = {\n}\n")
	f.Fuzz(func(t *testing.T, text string) {
		parser := profileParser{krb5Profile: new(krb5Profile)}
		for line := range strings.Lines(text) {
			if parser.parseLine(strings.TrimSpace(line)) != nil {
				return
			}
		}
	})
}
