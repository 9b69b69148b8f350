// Package tables decides which tables are the outbox. Commands and the relay ask an Outbox, which hides whether
// postgres.tables names a table, a pattern matches it, or a connector's lists select it.
//
// Outbox.Select returns the tables' names. Outbox.Resolve is the way to their rows: it returns each table's definition
// and State, and makes the owner check at every call. Call it just before reading, and do not keep its result.
//
// Decide is the rule for a selected table. Select applies it to the catalog, and the relay to what has changed.
package tables
