package config

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"redoubt/internal/node/authorize"
	"redoubt/internal/security/certs"
	"redoubt/internal/security/usergroups"
	"redoubt/internal/site"
)

const (
	StaticMappingKey = "hadoop.user.group.static.mapping.overrides"
	GroupMappingKey  = "hadoop.security.group.mapping"
	ldapPrefix       = GroupMappingKey + ".ldap."
	providerPrefix   = GroupMappingKey + ".provider."
)

// mappingKind says which of Hadoop's user-to-group mapping classes to imitate.
type mappingKind int

const (
	systemMapping mappingKind = iota
	nullMapping
	ldapMapping
	ruleBasedLDAPMapping
	compositeMapping
)

var groupMappings = map[string]mappingKind{
	"org.apache.hadoop.security.JniBasedUnixGroupsMappingWithFallback": systemMapping,
	"org.apache.hadoop.security.JniBasedUnixGroupsMapping":             systemMapping,
	"org.apache.hadoop.security.ShellBasedUnixGroupsMapping":           systemMapping,
	"org.apache.hadoop.security.NullGroupsMapping":                     nullMapping,
	"org.apache.hadoop.security.LdapGroupsMapping":                     ldapMapping,
	"org.apache.hadoop.security.RuleBasedLdapGroupsMapping":            ruleBasedLDAPMapping,
	"org.apache.hadoop.security.CompositeGroupsMapping":                compositeMapping,
}

// groupSettings holds the settings for mapping users to groups.
type groupSettings struct {
	static     map[string][]string
	ttl        usergroups.GroupCacheTTL
	kind       mappingKind
	system     usergroups.OSGroups
	ldap       usergroups.LDAPConfig
	bindUsers  []string
	conversion string
	providers  []string
	combined   bool
}

// ReadGroupMapping returns the configured source of users' groups, and how long to cache
// them.
func ReadGroupMapping(conf *site.Conf) (usergroups.GroupSource, usergroups.GroupCacheTTL, error) {
	var settings groupSettings
	err := serverBindings.Fill(conf, &settings)
	if err != nil {
		return nil, settings.ttl, err
	}

	source, err := settings.newGroupMapping(conf)
	return usergroups.StaticGroups{Table: settings.static, Next: source}, settings.ttl, err
}

// CachedGroupMapping returns a function that looks up a user's groups and caches the results. The
// NameNode does not use it, because it has its own cache.
func (c *Conf) CachedGroupMapping() (authorize.Groups, error) {
	source, ttl, err := ReadGroupMapping(c.Conf)
	return usergroups.NewGroupCache(source, ttl).Groups, err
}

func (s *groupSettings) newGroupMapping(conf *site.Conf) (usergroups.GroupSource, error) {
	switch s.kind {
	case nullMapping:
		return usergroups.StaticGroups{}, nil
	case ldapMapping, ruleBasedLDAPMapping:
		return s.newLDAPGroupMapping(conf)
	case compositeMapping:
		return s.newCompositeGroupMapping(conf)
	}
	return s.system, nil
}

func (s *groupSettings) newCompositeGroupMapping(conf *site.Conf) (usergroups.GroupSource, error) {
	if len(s.providers) == 0 {
		return nil, fmt.Errorf("%s.providers is not set: CompositeGroupsMapping needs it", GroupMappingKey)
	}

	composite := usergroups.CompositeGroups{Combined: s.combined}
	for _, name := range s.providers {
		providerConf := conf.WithKeyPrefixRemapped(providerPrefix+name, GroupMappingKey)
		source, err := newProviderGroupMapping(providerConf)
		if err != nil {
			return nil, fmt.Errorf("%s%s: %w", providerPrefix, name, err)
		}
		composite.Sources = append(composite.Sources, source)
	}
	return composite, nil
}

// newProviderGroupMapping returns the user-to-groups mapping for one provider of Hadoop's
// CompositeGroupsMapping.
func newProviderGroupMapping(conf *site.Conf) (usergroups.GroupSource, error) {
	var settings groupSettings
	err := serverBindings.Fill(conf, &settings)
	if err != nil {
		return nil, err
	}
	if settings.kind == compositeMapping {
		return nil, fmt.Errorf("want the class of this provider of %s.providers", GroupMappingKey)
	}
	return settings.newGroupMapping(conf)
}

func (s *groupSettings) newLDAPGroupMapping(conf *site.Conf) (usergroups.GroupSource, error) {
	cfg := s.ldap
	passwords := newPasswordSource(conf)
	var err error
	cfg.BindUsers, err = s.readLDAPBindUsers(passwords)
	if err != nil {
		return nil, err
	}

	identity, err := readLDAPKeyStore(passwords, ldapPrefix+"ssl.keystore")
	if err != nil {
		return nil, err
	}
	trust, err := readLDAPKeyStore(passwords, ldapPrefix+"ssl.truststore")
	if err != nil {
		return nil, err
	}
	stores, err := certs.Open(certs.Config{Identity: identity, Trust: trust, ReadFile: os.ReadFile}, nil)
	if err != nil {
		return nil, fmt.Errorf("%w%s", err, passwords.describeSkippedProviders())
	}
	cfg.TLS = stores.ClientTLSConfig()

	if s.kind == ruleBasedLDAPMapping {
		rules := map[string]func(string) string{"to_lower": strings.ToLower, "to_upper": strings.ToUpper}
		cfg.ConvertName = rules[strings.ToLower(s.conversion)]
	}

	source, err := usergroups.NewLDAPGroups(cfg)
	if err != nil {
		return nil, fmt.Errorf("%s%w", ldapPrefix, err)
	}
	return source, nil
}

func (s *groupSettings) readLDAPBindUsers(passwords *passwordSource) ([]usergroups.BindUser, error) {
	// Each account in bind.users has its own settings. Without that list, there is one account.
	prefixes := []string{ldapPrefix}
	if len(s.bindUsers) > 0 {
		prefixes = nil
	}
	for _, name := range s.bindUsers {
		prefixes = append(prefixes, ldapPrefix+"bind.users."+name+".")
	}

	var users []usergroups.BindUser
	for _, prefix := range prefixes {
		user := usergroups.BindUser{DN: lookUpTrimmedSetting(passwords.conf, prefix+"bind.user")}
		key := prefix + "bind.password"
		var err error
		if user.DN != "" {
			user.Password, err = passwords.findSecretByAlias(lookUpTrimmedSetting(passwords.conf, key+".alias"))
		}
		if err == nil && user.DN != "" && user.Password == "" {
			user.Password, err = passwords.findPasswordOrReadFile(key, key+".file")
		}
		if err != nil {
			return nil, err
		}

		// Reject a missing password: Hadoop would bind to LDAP anonymously and might miss some
		// groups.
		if user.Password == "" && (user.DN != "" || len(s.bindUsers) > 0) {
			return nil, fmt.Errorf("%sbind.user needs a DN, and %s, its .alias or its .file a password%s",
				prefix, key, passwords.describeSkippedProviders())
		}
		users = append(users, user)
	}
	return users, nil
}

// readLDAPKeyStore returns the key store or trust store that a setting names, with its password.
func readLDAPKeyStore(passwords *passwordSource, key string) (certs.File, error) {
	file := certs.File{Path: lookUpTrimmedSetting(passwords.conf, key), Setting: key}
	var err error
	if file.Path != "" {
		file.Password, err = passwords.findPasswordOrReadFile(key+".password", key+".password.file")
	}
	return file, err
}

// unusedGroupMappingKeyWarning returns the warning for a hadoop.security.group.mapping.* key that
// has no effect, or "" if the key is used. It returns false if that is unknown, in which case the
// caller applies the general checks for unused keys.
func (c *Conf) unusedGroupMappingKeyWarning(key string) (string, bool) {
	var settings groupSettings
	if !strings.HasPrefix(key, GroupMappingKey+".") || !c.isServer() ||
		serverBindings.Fill(c.Conf, &settings) != nil {
		return "", false
	}

	// A provider's setting is checked under the name that it has without the provider's prefix.
	rest, ofProvider := strings.CutPrefix(key, providerPrefix)
	if ofProvider {
		i := slices.IndexFunc(settings.providers, func(name string) bool {
			return strings.HasPrefix(rest+".", name+".")
		})
		if i < 0 || settings.kind != compositeMapping {
			return "has no effect: no CompositeGroupsMapping lists this provider", true
		}
		key = GroupMappingKey + rest[len(settings.providers[i]):]
	}

	switch {
	case findKeyDefinition(key) == nil && !strings.HasPrefix(key, ldapPrefix+"bind.users."):
		return "", false
	case settings.kind == systemMapping || settings.kind == nullMapping:
		return "has no effect with this " + GroupMappingKey, true
	}
	return "", true
}
