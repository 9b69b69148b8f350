// Package outboxes follows the relay's outbox tables through renames, drops and changes of the publication.
//
// Known lists the tables that are or were outbox tables. Comparison takes two checks of the catalog, and returns a gap
// for each table whose rows the stream may lack.
//
// It does no I/O. It may import the packages that describe tables, gaps and checkpoints, but not package relay.
package outboxes
