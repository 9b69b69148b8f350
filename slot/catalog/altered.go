package catalog

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Schemas is what the catalogue says of a table's schema, and of the other schemas that have a table of that name.
// A schema's entry is written by a change of its name, and also by each GRANT, even one that changes nothing.
// So one entry alone does not tell of a swap.
type Schemas struct {
	Written string // the transaction that wrote the entry of the table's schema
	Rights  int64  // a hash of its owner and rights
	// Others is a hash of the entries of the other schemas, where no publication names their table. Zero: there are none.
	Others int64
}

// swapped says that the table's schema and another one were both written since, and that no new right explains it.
func (s Schemas) swapped(now Schemas) bool {
	return s.Written != "" && now.Written != s.Written && now.Rights == s.Rights && now.Others != 0 && now.Others != s.Others
}

// The entry of a table's row type is written with its name, its schema and its owner, and at no
// other time: not by VACUUM, ANALYZE, GRANT or an index, a trigger or a column that is new. That
// of its TOAST table is not written with the name. So it is on 14, 15 and 18.
//
// Polling runs this on PostgreSQL 13, which has no bit_xor. The hashes are shortened so that their sum fits a bigint.
var alteredSQL = `
with twin as (
  select c.oid, c.relname, hashtextextended(n.oid || ' ' || n.xmin, 0) >> 24 as hash
    from pg_class c join pg_namespace n on n.oid = c.relnamespace
   where c.relname in (select relname from pg_class where oid = any ($1::oid[])) and c.relkind in ('r', 'p') and c.relpersistence <> 't'
     and not exists (select from pg_publication_rel where prrelid = c.oid))
select c.oid, n.nspname, c.relname, y.xmin::text, coalesce(toast.xmin = y.xmin, false), c.reltoastrelid::bigint,
       (select xmin::text::bigint from pg_attribute where attrelid = c.oid and attnum = -1),
       array(select relid::oid::bigint from pg_partition_ancestors(c.oid::regclass) where relid <> c.oid),
       n.xmin::text, hashtextextended(concat_ws(' ', n.nspowner, n.nspacl), 0), c.others,
       c.relowner, ` + ownerWrittenSQL("pg_class", "c.oid") + `,
       array(select atttypid from pg_attribute where attrelid = c.oid and attnum > 0 order by attnum), rewrite.later, rewrite.filled
  from (select c.oid, c.relname, c.relnamespace, c.reltype, c.reltoastrelid, c.relowner,
               (coalesce(sum(hash) over (partition by c.relname), 0) - coalesce(hash, 0))::bigint as others
          from (select oid, max(hash) as hash from (select oid, hash from twin union all select unnest($1::oid[]), null) u group by oid) h
          join pg_class c using (oid)) c
  join pg_namespace n on n.oid = c.relnamespace join pg_type y on y.oid = c.reltype left join pg_class toast on toast.oid = c.reltoastrelid
  ` + rewriteSQL("c", "c.oid") + `
 where c.oid = any ($1::oid[])`

// readAltered reads what shows later that the tables were altered. unchanged is false if one of them was renamed or dropped
// since its name was looked up.
func readAltered(ctx context.Context, conn *pgx.Conn, tables tableSet) (unchanged bool, err error) {
	var b pg.Batch
	addAlteredQuery(&b, tables, &unchanged)
	if err := b.Run(ctx, conn); err != nil {
		return false, Describe("look up when the outbox tables were altered", err)
	}
	return unchanged, nil
}

// addAlteredQuery is readAltered as part of a batch.
func addAlteredQuery(b *pg.Batch, tables tableSet, unchanged *bool) {
	var now PublishedTable
	var rewrite Rewrite
	same := 0
	*unchanged = len(tables) == 0
	b.Add(alteredSQL, []any{tables.oids()}, []any{
		&now.OID, &now.Schema, &now.Name, &now.Named, &now.Reowned, &now.Toast, &now.Made, &now.Above, &now.Schemas.Written, &now.Schemas.Rights, &now.Schemas.Others,
		&now.Owner.Role, &now.Owner.Written, &now.Types, &rewrite.LaterColumns, &rewrite.FilledColumns,
	}, func() error {
		t := tables[now.OID]
		t.Named, t.Reowned, t.Toast, t.Made, t.Above, t.Schemas = now.Named, now.Reowned, now.Toast, now.Made, slices.Clone(now.Above), now.Schemas
		t.Owner = now.Owner
		t.Types = slices.Clone(now.Types)
		if rewrite.LaterColumns != nil {
			t.Suspect = []Rewrite{{LaterColumns: slices.Clone(rewrite.LaterColumns), FilledColumns: slices.Clone(rewrite.FilledColumns)}}
		}
		if t.Table == now.Table {
			same++
		}
		*unchanged = same == len(tables)
		return nil
	})
}

// PolledTable describes a table that is polled, so that Changed tells what may have hidden rows from the relay. tx is
// the place of its column tx; zero: the rows have marks.
func PolledTable(ctx context.Context, conn *pgx.Conn, def *Definition, tx int16) (PublishedTable, error) {
	t := PublishedTable{Table: def.Table, OID: def.OID, Unwritten: true, Tx: tx}
	_, err := readAltered(ctx, conn, tableSet{t.OID: &t})
	t.Toast = 0 // a query finds the rows of a table that was written anew
	t.Types = nil
	return t, err
}

// ReplacedSince gives the tables of a Mark that had another name for a while since, whatever the publication names.
// What was written to a table that had their name then is not among their rows.
func ReplacedSince(ctx context.Context, conn *pgx.Conn, mark string, tables []*Definition) (replaced []Table, err error) {
	before := Marked(mark)
	if before == nil {
		return nil, nil
	}
	read := &Published{}
	for _, def := range tables {
		read.Tables = append(read.Tables, PublishedTable{Table: def.Table, OID: def.OID})
	}
	if gone := read.Lacks(before.Unpublished); gone != nil {
		replaced = Replaced(gone)
	}
	byOID := read.ByOID()
	if _, err := readAltered(ctx, conn, byOID); err != nil {
		return nil, err
	}
	for _, was := range before.Tables {
		now := byOID[was.OID]
		if was.Named == "" || now == nil || now.Table != was.Table {
			continue
		}
		if was.wasRenamed(*now) || was.schemaSwapped(*now) {
			replaced = append(replaced, was.Table)
		}
	}
	return replaced, nil
}
