package mapping

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// partialIndexesSQL lists the partial unique indexes of some tables and their partitions, with the columns of their
// predicates. It omits an index that contains a full unique key, because that refuses no further row. It locks no table.
const partialIndexesSQL = `
with recursive tree (place, relid) as (
  select place - 1, relid from unnest($1::oid[]) with ordinality given (relid, place)
  union all select place, inhrelid from tree join pg_inherits on inhparent = relid)
select place, format('%s.%I', c.relnamespace::regnamespace, c.relname), indpred::text like '{NULLTEST %:nulltesttype 1 %',
       array(select attname::text from pg_attribute where attrelid = indrelid and indpred::text like '%:varattno ' || attnum || ' %')
  from tree join pg_index i on indrelid = relid join pg_class c on c.oid = indexrelid
 where indisunique and indpred is not null and not c.relispartition
   and not exists (select from pg_index k where k.indrelid = i.indrelid and k.indisunique and k.indisvalid and k.indpred is null and k.indexprs is null
                      and (k.indkey::int2[])[0:k.indnkeyatts - 1] <@ (i.indkey::int2[])[0:i.indnkeyatts - 1])
 order by 1, 2`

// UnsentIndex is a unique index whose predicate uses a column with a relay's state. It admits one unsent row for each
// key, and depends on the relay to free the key.
type UnsentIndex struct {
	Table  catalog.Table
	Name   string // quoted, with its schema
	Column string
}

// UnsentIndexes returns those of some tables. marks is the column in which a polling relay marks rows, and so frees their keys.
func UnsentIndexes(ctx context.Context, conn *pgx.Conn, defs []*catalog.Definition, marks string) (list []UnsentIndex, err error) {
	type partialIndex struct {
		Place     int // of its table in defs
		Name      string
		IsNotNull bool // the predicate is one IS NOT NULL, which a row without a state does not meet
		Columns   []string
	}
	var oids []uint32
	for _, def := range defs {
		oids = append(oids, def.OID)
	}
	rows, _ := conn.Query(ctx, partialIndexesSQL, oids) // CollectRows returns the error
	indexes, err := pgx.CollectRows(rows, pgx.RowToStructByPos[partialIndex])
	if err != nil {
		return nil, pg.Describe(err)
	}
	for _, index := range indexes {
		if index.IsNotNull || slices.Contains(index.Columns, marks) {
			continue
		}
		def := defs[index.Place]
		columns, err := constraints(ctx, conn, def)
		if err != nil {
			return list, err
		}
		if at := slices.IndexFunc(columns, func(c Column) bool { return slices.Contains(index.Columns, c.Name) && c.holdsDeliveryState() }); at >= 0 {
			list = append(list, UnsentIndex{Table: def.Table, Name: index.Name, Column: columns[at].Name})
		}
	}
	return list, nil
}

// holdsDeliveryState is holdsState without the status of an aggregate, such as order_status.
func (c *Column) holdsDeliveryState() bool {
	name := normalize(c.Name)
	return c.holdsState() && (!statusName.MatchString(name) || deliveryStatusName.MatchString(name))
}
