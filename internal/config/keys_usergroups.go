package config

import (
	"time"

	"redoubt/internal/site"
)

// userGroupKeys are the settings for the mapping of users to groups.
var userGroupKeys = []site.Key{
	{Name: "hadoop.security.group.mapping", ReadBy: servers, OneOf: allowedValues(groupMappings),
		Doc: "class in org.apache.hadoop.security that finds the groups of users: LdapGroupsMapping, " +
			"RuleBasedLdapGroupsMapping, CompositeGroupsMapping or NullGroupsMapping; " +
			"empty, or a JniBased or ShellBased class: the operating system"},
	{Name: GroupMappingKey + ".providers", ReadBy: servers, Kind: site.List,
		Doc: "names of the providers of a CompositeGroupsMapping; " + providerPrefix +
			"NAME is the class of a provider, and " + providerPrefix + "NAME.ldap.* are its settings"},
	{Name: GroupMappingKey + ".providers.combined", ReadBy: servers, Kind: site.Bool, Default: "true",
		Doc: "combine the groups from all providers; false: use the first provider that finds any groups"},
	{Name: "hadoop.security.groups.cache.secs", ReadBy: servers, Kind: site.Duration,
		Unit: time.Second, Default: "300",
		Doc: "how long a user's groups are cached (s)"},
	{Name: "hadoop.security.groups.negative-cache.secs", ReadBy: servers, Kind: site.Int,
		Default: "30",
		Doc:     "how long a lookup that found no groups is cached (s); 0 or less: not at all"},
	{Name: "hadoop.security.groups.shell.command.timeout", ReadBy: servers, Kind: site.Duration,
		Unit: time.Millisecond, Default: "0s",
		Doc: "timeout for the id command that lists a user's groups (ms); 0: none"},

	{Name: ldapPrefix + "url", ReadBy: servers, Kind: site.List,
		Doc: "LDAP servers in failover order: ldap://HOST[:PORT] or ldaps://HOST[:PORT]"},
	{Name: ldapPrefix + "num.attempts", ReadBy: servers, Kind: site.Int, Default: "3", Min: 1,
		Doc: "attempts per LDAP lookup; more are made if that is needed to reach every server"},
	{Name: ldapPrefix + "num.attempts.before.failover", ReadBy: servers, Kind: site.Int,
		Default: "3",
		Doc:     "attempts at one LDAP server before the next one is tried"},
	{Name: ldapPrefix + "connection.timeout.ms", ReadBy: servers, Kind: site.Duration,
		Unit: time.Millisecond, Default: "60000",
		Doc: "timeout for connecting to an LDAP server (ms); 0: none"},
	{Name: ldapPrefix + "read.timeout.ms", ReadBy: servers, Kind: site.Duration,
		Unit: time.Millisecond, Default: "60000",
		Doc: "timeout for an LDAP response (ms); 0: none"},
	{Name: ldapPrefix + "directory.search.timeout", ReadBy: servers, Kind: site.Duration,
		Unit: time.Millisecond, Default: "10000",
		Doc: "time limit that an LDAP server is asked to apply to a search (ms); 0: none"},

	{Name: ldapPrefix + "bind.user", ReadBy: servers,
		Doc: "DN of the account that searches the directory; empty: anonymous"},
	{Name: ldapPrefix + "bind.password.alias", ReadBy: servers,
		Doc: "alias of the bind password in a credential provider"},
	{Name: ldapPrefix + "bind.password", ReadBy: servers,
		Doc: "bind password, used if the alias provides none"},
	{Name: ldapPrefix + "bind.password.file", ReadBy: servers,
		Doc: "file with the bind password, used if neither the alias nor bind.password provides one"},
	{Name: ldapPrefix + "bind.users", ReadBy: servers, Kind: site.List,
		Doc: "names of several accounts, tried in turn; each has its bind.user and bind.password " +
			"settings under " + ldapPrefix + "bind.users.NAME."},

	{Name: ldapPrefix + "ssl", ReadBy: servers, Kind: site.Bool, Default: "false",
		Doc: "connect to LDAP servers with TLS, regardless of the scheme of their URLs"},
	{Name: ldapPrefix + "ssl.keystore", ReadBy: servers,
		Doc: "JKS, PKCS12 or PEM file with a client certificate for LDAP servers"},
	{Name: ldapPrefix + "ssl.keystore.password", ReadBy: servers,
		Doc: "password of the LDAP key store"},
	{Name: ldapPrefix + "ssl.keystore.password.file", ReadBy: servers,
		Doc: "file with the password of the LDAP key store"},
	{Name: ldapPrefix + "ssl.truststore", ReadBy: servers,
		Doc: "JKS, PKCS12 or PEM file with the CAs of LDAP servers; empty: those of the system"},
	{Name: ldapPrefix + "ssl.truststore.password", ReadBy: servers,
		Doc: "password of the LDAP trust store"},
	{Name: ldapPrefix + "ssl.truststore.password.file", ReadBy: servers,
		Doc: "file with the password of the LDAP trust store"},

	{Name: ldapPrefix + "base", ReadBy: servers,
		Doc: "DN below which users and groups are searched"},
	{Name: ldapPrefix + "userbase", ReadBy: servers,
		Doc: "DN below which users are searched; empty: the base"},
	{Name: ldapPrefix + "groupbase", ReadBy: servers,
		Doc: "DN below which groups are searched; empty: the base"},
	{Name: ldapPrefix + "search.filter.user", ReadBy: servers,
		Default: "(&(objectClass=user)(sAMAccountName={0}))",
		Doc:     "LDAP filter for a user; {0} is the user's name"},
	{Name: ldapPrefix + "search.filter.group", ReadBy: servers, Default: "(objectClass=group)",
		Doc: "LDAP filter for groups; with posixGroup here and posixAccount in the user filter, " +
			"members are matched by the two posix attributes, not by DN"},
	{Name: ldapPrefix + "group.search.filter.pattern", ReadBy: servers, Kind: site.List,
		Doc: "attributes of the user, or userDN, that replace {0}, {1}, ... in the group filter, " +
			"which is then the whole query"},
	{Name: ldapPrefix + "search.attr.member", ReadBy: servers, Default: "member",
		Doc: "attribute of a group that lists its members"},
	{Name: ldapPrefix + "search.attr.memberof", ReadBy: servers,
		Doc: "attribute of a user that lists the DNs of its groups, which saves the second search"},
	{Name: ldapPrefix + "search.attr.group.name", ReadBy: servers, Default: "cn",
		Doc: "attribute of a group that holds its name"},
	{Name: ldapPrefix + "search.group.hierarchy.levels", ReadBy: servers, Kind: site.Int,
		Default: "0",
		Doc:     "levels of parent groups that a user also belongs to"},
	{Name: ldapPrefix + "posix.attr.uid.name", ReadBy: servers, Default: "uidNumber",
		Doc: "attribute of a posixAccount whose value a posixGroup lists as a member"},
	{Name: ldapPrefix + "posix.attr.gid.name", ReadBy: servers, Default: "gidNumber",
		Doc: "attribute that links a posixAccount to its primary group"},
	{Name: ldapPrefix + "conversion.rule", ReadBy: servers, Default: "none",
		OneOf: []string{"none", "to_lower", "to_upper"},
		Doc:   "how RuleBasedLdapGroupsMapping converts group names: none, to_lower or to_upper"},
}
