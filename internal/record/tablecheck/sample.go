package tablecheck

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Bounds of a sample, so that it is quick on any outbox.
const (
	samplePages = 200
	sampleRows  = 20000
	sampleBytes = 2000 // a larger value, usually the payload, is read as NULL
)

const pagesSQL = `
select coalesce(sum(pg_relation_size(relid)), 0)::float8 / current_setting('block_size')::int
  from (select relid from pg_partition_tree($1::oid::regclass) union select $1::oid::regclass) t`

// sampleOf returns the FROM item that reads a sample of a table.
func sampleOf(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (string, error) {
	name := pg.QuoteQualified(def.Schema, def.Name)
	if err := pg.MayRead(ctx, conn, name); err != nil {
		return "", err
	}
	var pages float64
	err := conn.QueryRow(ctx, pagesSQL, def.OID).Scan(&pages)
	return fmt.Sprintf("%s tablesample system (%f) repeatable (0)", name, 100*samplePages/max(pages, samplePages)), err
}

// sampleHas reports whether a sampled row meets a condition. It is false if the table cannot be read.
func sampleHas(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, condition string) (found bool) {
	from, err := sampleOf(ctx, conn, def)
	return err == nil && conn.QueryRow(ctx, "select exists (select from "+from+" where "+condition+")").Scan(&found) == nil && found
}

// SampleRows reads the columns of rel from a sample of a table's rows, and passes each row on as an insert.
func SampleRows(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, rel *decoder.Relation, each func(*decoder.Change)) error {
	from, err := sampleOf(ctx, conn, def)
	if err != nil {
		return err
	}
	var columns []string
	for _, c := range rel.Columns {
		columns = append(columns, fmt.Sprintf("case when pg_column_size(%[1]s) <= %[2]d then %[1]s end", pg.QuoteIdent(c.Name), sampleBytes))
	}
	sql := fmt.Sprintf("select %s from %s limit %d", strings.Join(columns, ", "), from, sampleRows)
	sample, err := conn.Query(ctx, sql, pgx.QueryResultFormats{pgx.TextFormatCode})
	if err != nil {
		return err
	}
	defer sample.Close()
	change := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, Transaction: &decoder.Transaction{}, Ordinal: 1}
	for sample.Next() {
		change.New = change.New[:0]
		for _, data := range sample.RawValues() {
			value := decoder.Value{Kind: decoder.Text, Data: data}
			if data == nil {
				value.Kind = decoder.Null
			}
			change.New = append(change.New, value)
		}
		each(change)
	}
	return sample.Err()
}
