// Package catalog reads what PostgreSQL's catalog says about the outbox tables and their publication.
//
// Table names a table, and Definition has its columns. Coverage checks that a publication publishes every inserted row
// of the tables, and Published is its result, which a checkpoint stores as a mark. Comparing two results shows whether
// rows may have gone unpublished in between. That takes SQL, because the stream is silent about a table that has left
// the publication or was recreated, and from PostgreSQL 18 on also about a publication that is gone.
//
// Error is a definite answer of this package, of slot or of tablescan.
//
// It is the lowest of those three packages, and may import only internal/base and internal/pg.
package catalog
