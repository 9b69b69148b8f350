package mapping

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/slot/catalog"
)

// Column is what a guess knows about a column.
type Column struct {
	Name       string
	Type       uint32 // the base type's OID
	NotNull    bool
	Unique     bool // it has a unique index of its own
	Counted    bool // a sequence or a UUID function fills it
	HasDefault bool
	// NotObjects says that existing rows have something other than a JSON object in it.
	NotObjects bool
	// Finished are the values of a status column that seem to mean success, as SQL strings.
	Finished []string
}

// kind is a set of type families.
type kind uint8

const (
	kindText kind = 1 << iota // also enums and the types of extensions, such as citext
	kindJSON
	kindBytes
	kindUUID
	kindInteger
	kindTime
	kindLargeObject
	kindOther
)

// firstUserOID is the lowest OID of a type that is not built in.
const firstUserOID = 16384

func (c *Column) is(k kind) bool { return c.kind()&k != 0 }

func (c *Column) kind() kind {
	switch c.Type {
	case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.XMLOID:
		return kindText
	case pgtype.JSONOID, pgtype.JSONBOID:
		return kindJSON
	case pgtype.ByteaOID:
		return kindBytes
	case pgtype.UUIDOID:
		return kindUUID
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.NumericOID:
		return kindInteger
	case pgtype.TimestampOID, pgtype.TimestamptzOID:
		return kindTime
	case pgtype.OIDOID:
		return kindLargeObject
	}
	if c.Type >= firstUserOID {
		return kindText
	}
	return kindOther
}

// constraintsSQL repeats $1 in its subqueries, which would otherwise evaluate the defaults of every table in the database.
const constraintsSQL = `
select attname, attnotnull or typnotnull,
       exists (select from pg_index where indrelid = $1::bigint::oid and indisunique and indisvalid and indnkeyatts = 1 and indkey[0] = attnum
                  and (indpred is null or pg_get_expr(indpred, indrelid) = format('(%I IS NOT NULL)', attname))),
       attidentity <> '' or exists (select from pg_attrdef where adrelid = $1::bigint::oid and adnum = attnum and pg_get_expr(adbin, adrelid) ~ 'nextval|uuid.*\(\)'),
       exists (select from pg_attrdef where adrelid = $1::bigint::oid and adnum = attnum and pg_get_expr(adbin, adrelid) not like 'NULL::%')
  from pg_attribute join pg_type t on t.oid = atttypid
 where attrelid = $1::bigint::oid and attnum > 0 and not attisdropped
 order by attnum`

// constraints returns the published columns of a table, without looking at its rows.
func constraints(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) ([]Column, error) {
	rows, _ := conn.Query(ctx, constraintsSQL, int64(def.OID))
	var columns []Column
	var c Column
	_, err := pgx.ForEachRow(rows, []any{&c.Name, &c.NotNull, &c.Unique, &c.Counted, &c.HasDefault}, func() error {
		if at := slices.IndexFunc(def.Columns, func(d catalog.Column) bool { return d.Name == c.Name }); at >= 0 {
			c.Type = cmp.Or(def.Columns[at].BaseOID, def.Columns[at].TypeOID)
			columns = append(columns, c)
		}
		return nil
	})
	if err != nil {
		return nil, pg.Describe(err)
	}
	return columns, nil
}

// describe returns the published columns of a table. For those that might hold headers or a status, it samples some rows.
func describe(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) ([]Column, error) {
	columns, err := constraints(ctx, conn, def)
	if err != nil {
		return nil, err
	}
	for i := range columns {
		c := &columns[i]
		if c.isTextStatus() {
			c.Finished = finishedValues(ctx, conn, def, c)
		}
		if headersRole.rank(c) < 0 {
			continue
		}
		var values []string
		sql := "select array(select concat(" + pg.QuoteIdent(c.Name) + ") from " + pg.QuoteQualified(def.Schema, def.Name) + " limit 20)"
		if conn.QueryRow(ctx, sql).Scan(&values) == nil { // without SELECT on the table, the name decides alone
			c.NotObjects = slices.ContainsFunc(values, notObject)
		}
	}
	return columns, nil
}

func notObject(value string) bool {
	value = strings.TrimSpace(value)
	return value != "" && !event.MeansNoHeaders([]byte(value)) && (value[0] != '{' || !json.Valid([]byte(value)))
}
