package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/internal/security/jceks"
	"redoubt/internal/site"
)

const (
	credentialPrefix = "hadoop.security.cred" // common prefix of the credential provider settings
	providerPathKey  = "hadoop.security.credential.provider.path"
	clearTextKey     = "hadoop.security.credential.clear-text-fallback"
	storePasswordKey = "hadoop.security.credstore.java-keystore-provider.password-file"
	storePasswordEnv = "HADOOP_CREDSTORE_PASSWORD"
)

// passwordSource finds passwords like Hadoop's Configuration.getPassword: first in the credential
// providers, then in the configuration itself.
type passwordSource struct {
	conf      *site.Conf
	providers []string // URIs of the credential providers
	// skipped says why each unusable credential provider was skipped. Skipping is not an error:
	// shared configuration files often list stores that only some machines and users can read.
	skipped []string
}

// newPasswordSource returns a passwordSource that searches the credential providers named in conf
// first, and then those named in the other configurations.
func newPasswordSource(conf *site.Conf, others ...*site.Conf) *passwordSource {
	p := &passwordSource{conf: conf}
	for _, c := range append([]*site.Conf{conf}, others...) {
		for _, uri := range splitCommaSeparatedList(lookUpTrimmedSetting(c, providerPathKey)) {
			if !slices.Contains(p.providers, uri) {
				p.providers = append(p.providers, uri)
			}
		}
	}
	return p
}

func lookUpTrimmedSetting(conf *site.Conf, key string) string {
	value, _ := conf.Lookup(key)
	return strings.TrimSpace(value)
}

// splitCommaSeparatedList returns the trimmed, non-empty items of a list.
func splitCommaSeparatedList(list string) []string {
	var items []string
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimSpace(item)
		if item != "" {
			items = append(items, item)
		}
	}
	return items
}

// findPassword returns the password for a setting, or "" if there is none.
func (p *passwordSource) findPassword(key string) (string, error) {
	password, err := p.findSecretByAlias(key)
	if password != "" || err != nil {
		return password, err
	}

	password, _ = p.conf.Lookup(key)
	if password != "" && strings.EqualFold(lookUpTrimmedSetting(p.conf, clearTextKey), "false") {
		p.recordSkippedProvider("%s is ignored because %s is false", key, clearTextKey)
		return "", nil
	}
	return password, nil
}

// findPasswordOrReadFile is like findPassword, but falls back to the file named by the setting
// fileKey.
func (p *passwordSource) findPasswordOrReadFile(key, fileKey string) (string, error) {
	password, err := p.findPassword(key)
	file := lookUpTrimmedSetting(p.conf, fileKey)
	if password != "" || err != nil || file == "" {
		return password, err
	}

	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", fileKey, err)
	}
	return strings.TrimSpace(string(text)), nil
}

// findSecretByAlias returns the named secret from the first credential provider that has it, or "".
func (p *passwordSource) findSecretByAlias(alias string) (string, error) {
	if alias == "" {
		return "", nil
	}

	for _, uri := range p.providers {
		secret, err := p.readSecret(uri, alias)
		if err != nil {
			return "", fmt.Errorf("%s: %s: %w", providerPathKey, uri, err)
		}
		if secret != "" {
			return secret, nil
		}
	}
	return "", nil
}

func (p *passwordSource) readSecret(uri, alias string) (string, error) {
	file, ok := parseProviderURI(uri)
	if !ok {
		p.recordSkippedProvider("the credential provider %s is not supported: use jceks://file/PATH", uri)
		return "", nil
	}

	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		p.recordSkippedProvider("the credential provider %s can't be read: %v", uri, err)
		return "", nil
	}
	if err != nil || len(data) == 0 {
		return "", err
	}

	password, err := p.credentialStorePassword()
	if err != nil {
		return "", err
	}
	store, err := jceks.Parse(data, password)
	if errors.Is(err, jceks.ErrPassword) {
		return "", fmt.Errorf("%w: set %s or %s", err, storePasswordEnv, storePasswordKey)
	}
	if err != nil {
		return "", err
	}
	secret, _, err := store.DecryptSecret(alias)
	return secret, err
}

// parseProviderURI returns the path in uri, and reports whether uri names a local JCEKS provider.
func parseProviderURI(uri string) (string, bool) {
	u, err := url.Parse(uri)
	if err != nil || u.Scheme != "jceks" && u.Scheme != "localjceks" {
		return "", false
	}

	// The URI's authority names the underlying file system: "file", or "file@" with an optional
	// host.
	local := u.User.Username() == "file" || u.User == nil && u.Host == "file"
	if len(u.Path) > 1 && filepath.VolumeName(u.Path[1:]) != "" { // a Windows path appears as /C:/dir
		return u.Path[1:], local
	}
	return u.Path, local
}

// credentialStorePassword returns the password that unlocks the JCEKS stores.
func (p *passwordSource) credentialStorePassword() (string, error) {
	password, ok := p.conf.LookupEnv(storePasswordEnv)
	if ok {
		return password, nil
	}

	name := lookUpTrimmedSetting(p.conf, storePasswordKey)
	if name == "" {
		return "none", nil
	}

	file := p.conf.FindFile(name)
	if file == "" {
		return "", fmt.Errorf("%s: there is no file %s in the configuration directory", storePasswordKey, name)
	}
	text, err := os.ReadFile(file)
	return strings.TrimSpace(string(text)), err
}

func (p *passwordSource) recordSkippedProvider(format string, args ...any) {
	reason := fmt.Sprintf(format, args...)
	if !slices.Contains(p.skipped, reason) {
		p.skipped = append(p.skipped, reason)
	}
}

// describeSkippedProviders returns the reasons why credential providers were skipped, for appending
// to a missing-password error. It returns "" if none was skipped.
func (p *passwordSource) describeSkippedProviders() string {
	if len(p.skipped) == 0 {
		return ""
	}
	return " (" + strings.Join(p.skipped, "; ") + ")"
}
