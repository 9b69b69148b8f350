package columninfo

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/pg"
)

// ErrNotFound is in the error about a table that is not there.
var ErrNotFound = errors.New("no such table")

const (
	hintGone = "the table was dropped after its rows were written, so its column definitions are unavailable; publish its remaining changes with the previous connector"
	hintName = "check the schema and table names, which are case sensitive"
)

// unreadable returns the error for a table whose columns cannot be read. The hint applies if the table does not exist.
func unreadable(table string, err error, hint string) error {
	err = fmt.Errorf("read the columns of %s: %w", table, err)
	if errors.Is(err, ErrNotFound) {
		return problem.WithHint(err, hint)
	}
	return err
}

// Read returns the columns of a table, by the OID in its Relation message, in the
// table's order. A table of the past gives an error with ErrNotFound. Read does not lock
// the table, and so leaves out the expressions of generated columns.
func Read(ctx context.Context, conn *pgx.Conn, relOID uint32) ([]column.Info, error) {
	_, columns, err := readTable(ctx, conn, byOID, relOID)
	if err == nil && len(columns) == 0 {
		err = ErrNotFound
	}
	if err != nil {
		return nil, unreadable(fmt.Sprintf("table with OID %d", relOID), err, hintGone)
	}
	return columns, nil
}

// ReadExpression returns the expression of a generated column, or "" if it was dropped. It waits for a locked table.
func ReadExpression(ctx context.Context, conn *pgx.Conn, oid uint32) (expression string, err error) {
	err = aside(ctx, conn, func(b *pg.Batch) { b.Add(expressionQuery, []any{oid}, []any{&expression}, nil) })
	return expression, err
}

// ByName returns the OID and the columns of a table.
func ByName(ctx context.Context, conn *pgx.Conn, schema, table string) (uint32, []column.Info, error) {
	oid, columns, err := readTable(ctx, conn, byName, schema, table)
	if err != nil {
		return 0, nil, unreadable(pgx.Identifier{schema, table}.Sanitize(), err, hintName)
	}
	return oid, columns, nil
}

// settings decide how defaults are printed.
const settings = `select set_config('timezone', 'UTC', true), set_config('datestyle', 'ISO, MDY', true), set_config('intervalstyle', 'postgres', true),
       set_config('extra_float_digits', '1', true), set_config('bytea_output', 'hex', true)`

// aside runs queries in one round trip, with our settings and one state of the catalog. In the caller's transaction, if
// there is one, the settings are removed again.
func aside(ctx context.Context, conn *pgx.Conn, addQueries func(*pg.Batch)) error {
	begin := "begin isolation level repeatable read, read only"
	end := []string{"rollback"}
	if conn.PgConn().TxStatus() != 'I' {
		begin = "savepoint walpost_catalog"
		end = []string{"rollback to savepoint walpost_catalog", "release savepoint walpost_catalog"}
	}
	var b pg.Batch
	b.AddStatement(begin)
	b.AddStatement(settings)
	addQueries(&b)
	for _, sql := range end {
		b.AddStatement(sql)
	}
	err := b.Run(ctx, conn)
	if err != nil && conn.PgConn().TxStatus() == 'E' { // the server has skipped the rest
		_, endErr := conn.Exec(ctx, strings.Join(end, "; "))
		return errors.Join(err, endErr)
	}
	return err
}

// readTable returns the OID and the columns of the table that an expression yields: byOID or byName, with their arguments.
func readTable(ctx context.Context, conn *pgx.Conn, table string, args ...any) (oid uint32, columns []column.Info, err error) {
	var types map[uint32]*column.TypeInfo
	err = aside(ctx, conn, func(b *pg.Batch) {
		b.Add(fmt.Sprintf(oidQuery, table), args, []any{&oid}, nil)
		b.AddRows(fmt.Sprintf(columnQuery, table), args, func(rows pgx.Rows) (err error) {
			columns, err = pgx.CollectRows(rows, scanColumn)
			return err
		})
		b.AddRows(fmt.Sprintf(typeQuery, table), args, func(rows pgx.Rows) (err error) {
			types, err = scanTypes(rows)
			return err
		})
	})
	if err != nil {
		return 0, nil, err
	}
	if oid == 0 {
		return 0, nil, ErrNotFound
	}
	for i := range columns {
		t, ok := types[columns[i].TypeOID]
		if !ok {
			return 0, nil, fmt.Errorf("type %d of column %q is not in pg_type", columns[i].TypeOID, columns[i].Name)
		}
		columns[i].Type = *t
	}
	return oid, columns, nil
}

// scanColumn reads a row of columnQuery.
func scanColumn(row pgx.CollectableRow) (column.Info, error) {
	var c column.Info
	err := row.Scan(&c.Name, &c.TypeOID, &c.TypeMod, &c.NotNull, &c.KeyPlace, &c.Default, &c.ExpressionOID)
	c.Key = c.KeyPlace > 0
	c.HasDefault = c.Default != ""
	return c, err
}

// scanTypes reads the rows of typeQuery, and links each type to those that it is made of.
func scanTypes(rows pgx.Rows) (map[uint32]*column.TypeInfo, error) {
	types := map[uint32]*column.TypeInfo{}
	below := map[uint32]uint32{}
	var oid, base uint32
	var kind string
	var t column.TypeInfo
	_, err := pgx.ForEachRow(rows, []any{&oid, &t.Schema, &t.Name, &kind, &t.TypMod, &base, &t.Labels}, func() error {
		n := t
		n.OID, n.Kind = oid, kind[0]
		types[oid], below[oid] = &n, base
		t.Labels = nil
		return nil
	})
	if err != nil {
		return nil, err
	}
	for oid, base := range below {
		switch t := types[oid]; {
		case base == 0:
		case t.Kind == 'd':
			t.Base = types[base]
		default:
			t.Elem = types[base]
		}
	}
	return types, nil
}
