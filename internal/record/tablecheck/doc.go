// Package tablecheck reviews the configured outbox tables against the catalog, and proposes a mapping for tables
// that do not fit.
package tablecheck
