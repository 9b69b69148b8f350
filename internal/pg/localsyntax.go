package pg

import (
	"context"
	"regexp"

	"github.com/jackc/pgx/v5/pgconn"
)

// A Pooled connection cannot pin settings for its session, and most queries of commands run outside of
// InTransaction. So if its role or database changes how SQL is parsed or printed, the tracer gives each query a
// transaction with the pinned values. That costs two round trips, which default settings do not pay.

// untracked lists the pinned settings of SQL's syntax and of values' text that a pooler may not set for each client.
var untracked = []string{
	"DateStyle", "IntervalStyle", "extra_float_digits", "bytea_output", "array_nulls", "transform_null_equals", "quote_all_identifiers", "xmloption",
}

// defaultSyntaxSQL is true if the untracked settings have their pinned values, and no schema can shadow
// pg_catalog. localSyntaxSQL makes it true for a transaction, and takes no snapshot.
var defaultSyntaxSQL, localSyntaxSQL = func() (check, set string) {
	check = "select (pg_catalog.current_schemas(true))[1] operator(pg_catalog.=) 'pg_catalog'"
	set = "set local search_path = pg_catalog, pg_temp"
	for _, name := range untracked {
		value := QuoteLiteral(pinned[name])
		check += " and pg_catalog.current_setting('" + name + "') operator(pg_catalog.=) " + value
		set += "; set local " + name + " = " + value
	}
	return check, set
}()

// localSyntaxKey marks the connections on which defaultSyntaxSQL is false.
const localSyntaxKey = "walpost.local_syntax"

var (
	queryStart = regexp.MustCompile(`(?i)^(\s|--.*)*(select|with)\b`)
	writeStart = regexp.MustCompile(`(?i)\b(insert\s+into|delete\s+from|update\s+(\S+\s+){1,3}set)\b`)
)

// pinSyntax begins a transaction for a query that would run outside of one, and returns the function that ends it.
// It leaves writes alone, because a tracer cannot report a failed commit. A failure to begin fails the query too.
func pinSyntax(ctx context.Context, conn *pgconn.PgConn, sql string) (end func()) {
	if conn.CustomData()[localSyntaxKey] == nil || conn.TxStatus() != 'I' || !queryStart.MatchString(sql) || writeStart.MatchString(sql) {
		return nil
	}
	_ = conn.Exec(ctx, "begin; "+localSyntaxSQL).Close()
	return func() {
		if conn.Exec(ctx, "commit").Close() != nil && !conn.IsBusy() {
			_ = conn.Close(ctx) // the caller's next write must not join this transaction
		}
	}
}

// pinSyntaxAfterBegin pins the settings in a transaction that the caller has just begun.
func pinSyntaxAfterBegin(ctx context.Context, conn *pgconn.PgConn, tag pgconn.CommandTag) {
	if tag.String() == "BEGIN" && conn.CustomData()[localSyntaxKey] != nil {
		_ = conn.Exec(ctx, localSyntaxSQL).Close()
	}
}
