// Package upgrade tests a rolling upgrade from the previous release, a downgrade and a rollback,
// with real processes under load. It builds that release from the Git history.
// REDOUBT_PREVIOUS_RELEASE selects another revision.
package upgrade
