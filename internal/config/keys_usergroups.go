package config

import (
	"time"

	"redoubt/internal/config/site"
)

func bindGroupMappingField[V site.Value](field func(*groupSettings) *V) to {
	return to{site.Bind(field)}
}

// readByName marks a setting that is read by its name instead of through a struct field.
var readByName = to{site.ReadByName[groupSettings]()}

// userGroupKeys are the settings for the mapping of users to groups.
var userGroupKeys = []site.Key{
	{Name: "hadoop.security.group.mapping", OneOf: allowedValues(groupMappings),
		Doc: "class in org.apache.hadoop.security that finds the groups of users: LdapGroupsMapping, " +
			"RuleBasedLdapGroupsMapping, CompositeGroupsMapping or NullGroupsMapping; " +
			"empty, or a JniBased or ShellBased class: the operating system",
		To: to{site.BindChoice(groupMappings, func(s *groupSettings) *mappingKind { return &s.kind })}},
	{Name: mappingKey + ".providers", Kind: site.List,
		Doc: "names of the providers of a CompositeGroupsMapping; " + providerPrefix +
			"NAME is the class of a provider, and " + providerPrefix + "NAME.ldap.* are its settings",
		To: bindGroupMappingField(func(s *groupSettings) *[]string { return &s.providers })},
	{Name: mappingKey + ".providers.combined", Kind: site.Bool, Default: "true",
		Doc: "combine the groups from all providers; false: use the first provider that finds any groups",
		To:  bindGroupMappingField(func(s *groupSettings) *bool { return &s.combined })},
	{Name: "hadoop.security.groups.cache.secs", Kind: site.Duration, Unit: time.Second, Default: "300",
		Doc: "how long a user's groups are cached (s)",
		To:  to{site.BindWithZeroSubstitute(-1, func(s *groupSettings) *time.Duration { return &s.ttl.Groups })}},
	{Name: "hadoop.security.groups.negative-cache.secs", Kind: site.Int, Default: "30",
		Doc: "how long a lookup that found no groups is cached (s); 0 or less: not at all",
		To: to{site.BindFunc(func(s *groupSettings, seconds int64) error {
			s.ttl.NoGroups = max(time.Duration(seconds)*time.Second, time.Nanosecond)
			return nil
		})}},
	{Name: "hadoop.security.groups.shell.command.timeout", Kind: site.Duration, Unit: time.Millisecond,
		Default: "0s",
		Doc:     "timeout for the id command that lists a user's groups (ms); 0: none",
		To:      bindGroupMappingField(func(s *groupSettings) *time.Duration { return &s.system.Timeout })},

	{Name: ldapPrefix + "url", Kind: site.List,
		Doc: "LDAP servers in failover order: ldap://HOST[:PORT] or ldaps://HOST[:PORT]",
		To:  bindGroupMappingField(func(s *groupSettings) *[]string { return &s.ldap.URLs })},
	{Name: ldapPrefix + "num.attempts", Kind: site.Int, Default: "3", Min: 1,
		Doc: "attempts per LDAP lookup; more are made if that is needed to reach every server",
		To:  bindGroupMappingField(func(s *groupSettings) *int { return &s.ldap.Attempts })},
	{Name: ldapPrefix + "num.attempts.before.failover", Kind: site.Int, Default: "3",
		Doc: "attempts at one LDAP server before the next one is tried",
		To:  bindGroupMappingField(func(s *groupSettings) *int { return &s.ldap.AttemptsBeforeFailover })},
	{Name: ldapPrefix + "connection.timeout.ms", Kind: site.Duration, Unit: time.Millisecond,
		Default: "60000",
		Doc:     "timeout for connecting to an LDAP server (ms); 0: none",
		To:      bindGroupMappingField(func(s *groupSettings) *time.Duration { return &s.ldap.ConnectTimeout })},
	{Name: ldapPrefix + "read.timeout.ms", Kind: site.Duration, Unit: time.Millisecond,
		Default: "60000",
		Doc:     "timeout for an LDAP response (ms); 0: none",
		To:      bindGroupMappingField(func(s *groupSettings) *time.Duration { return &s.ldap.ReadTimeout })},
	{Name: ldapPrefix + "directory.search.timeout", Kind: site.Duration, Unit: time.Millisecond,
		Default: "10000",
		Doc:     "time limit that an LDAP server is asked to apply to a search (ms); 0: none",
		To:      bindGroupMappingField(func(s *groupSettings) *time.Duration { return &s.ldap.SearchTimeout })},

	{Name: ldapPrefix + "bind.user", To: readByName,
		Doc: "DN of the account that searches the directory; empty: anonymous"},
	{Name: ldapPrefix + "bind.password.alias", To: readByName,
		Doc: "alias of the bind password in a credential provider"},
	{Name: ldapPrefix + "bind.password", To: readByName,
		Doc: "bind password, used if the alias provides none"},
	{Name: ldapPrefix + "bind.password.file", To: readByName,
		Doc: "file with the bind password, used if neither the alias nor bind.password provides one"},
	{Name: ldapPrefix + "bind.users", Kind: site.List,
		Doc: "names of several accounts, tried in turn; each has its bind.user and bind.password " +
			"settings under " + ldapPrefix + "bind.users.NAME.",
		To: bindGroupMappingField(func(s *groupSettings) *[]string { return &s.bindUsers })},

	{Name: ldapPrefix + "ssl", Kind: site.Bool, Default: "false",
		Doc: "connect to LDAP servers with TLS, regardless of the scheme of their URLs",
		To:  bindGroupMappingField(func(s *groupSettings) *bool { return &s.ldap.SSL })},
	{Name: ldapPrefix + "ssl.keystore", To: readByName,
		Doc: "JKS, PKCS12 or PEM file with a client certificate for LDAP servers"},
	{Name: ldapPrefix + "ssl.keystore.password", To: readByName,
		Doc: "password of the LDAP key store"},
	{Name: ldapPrefix + "ssl.keystore.password.file", To: readByName,
		Doc: "file with the password of the LDAP key store"},
	{Name: ldapPrefix + "ssl.truststore", To: readByName,
		Doc: "JKS, PKCS12 or PEM file with the CAs of LDAP servers; empty: those of the system"},
	{Name: ldapPrefix + "ssl.truststore.password", To: readByName,
		Doc: "password of the LDAP trust store"},
	{Name: ldapPrefix + "ssl.truststore.password.file", To: readByName,
		Doc: "file with the password of the LDAP trust store"},

	{Name: ldapPrefix + "base",
		Doc: "DN below which users and groups are searched",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.Base })},
	{Name: ldapPrefix + "userbase",
		Doc: "DN below which users are searched; empty: the base",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.UserBase })},
	{Name: ldapPrefix + "groupbase",
		Doc: "DN below which groups are searched; empty: the base",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.GroupBase })},
	{Name: ldapPrefix + "search.filter.user", Default: "(&(objectClass=user)(sAMAccountName={0}))",
		Doc: "LDAP filter for a user; {0} is the user's name",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.UserFilter })},
	{Name: ldapPrefix + "search.filter.group", Default: "(objectClass=group)",
		Doc: "LDAP filter for groups; with posixGroup here and posixAccount in the user filter, " +
			"members are matched by the two posix attributes, not by DN",
		To: bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.GroupFilter })},
	{Name: ldapPrefix + "group.search.filter.pattern", Kind: site.List,
		Doc: "attributes of the user, or userDN, that replace {0}, {1}, ... in the group filter, " +
			"which is then the whole query",
		To: bindGroupMappingField(func(s *groupSettings) *[]string { return &s.ldap.GroupFilterArgs })},
	{Name: ldapPrefix + "search.attr.member", Default: "member",
		Doc: "attribute of a group that lists its members",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.MemberAttr })},
	{Name: ldapPrefix + "search.attr.memberof",
		Doc: "attribute of a user that lists the DNs of its groups, which saves the second search",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.MemberOfAttr })},
	{Name: ldapPrefix + "search.attr.group.name", Default: "cn",
		Doc: "attribute of a group that holds its name",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.GroupNameAttr })},
	{Name: ldapPrefix + "search.group.hierarchy.levels", Kind: site.Int, Default: "0",
		Doc: "levels of parent groups that a user also belongs to",
		To:  bindGroupMappingField(func(s *groupSettings) *int { return &s.ldap.HierarchyLevels })},
	{Name: ldapPrefix + "posix.attr.uid.name", Default: "uidNumber",
		Doc: "attribute of a posixAccount whose value a posixGroup lists as a member",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.PosixUIDAttr })},
	{Name: ldapPrefix + "posix.attr.gid.name", Default: "gidNumber",
		Doc: "attribute that links a posixAccount to its primary group",
		To:  bindGroupMappingField(func(s *groupSettings) *string { return &s.ldap.PosixGIDAttr })},
	{Name: ldapPrefix + "conversion.rule", Default: "none",
		OneOf: []string{"none", "to_lower", "to_upper"},
		Doc:   "how RuleBasedLdapGroupsMapping converts group names: none, to_lower or to_upper",
		To:    bindGroupMappingField(func(s *groupSettings) *string { return &s.conversion })},
}
