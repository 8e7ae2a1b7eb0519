// Package upgrade tests upgrades with real processes: a rolling upgrade from the previous release, a
// downgrade and a rollback under load, also with Kerberos, upgrades of stopped clusters from older
// releases, and the refusal of an unsupported release's cluster. It builds those releases from the
// Git history.
// REDOUBT_PREVIOUS_RELEASE selects another previous release.
package upgrade
