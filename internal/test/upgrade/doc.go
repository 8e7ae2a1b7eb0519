// Package upgrade tests upgrades with real processes: a rolling upgrade from the previous release, a
// downgrade and a rollback under load, and a restart of the unpublished releases' clusters. It builds
// those releases from the Git history. REDOUBT_PREVIOUS_RELEASE selects another previous release.
package upgrade
