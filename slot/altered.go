package slot

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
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
const alteredSQL = `
select y.xmin::text, coalesce(toast.xmin = y.xmin, false), c.reltoastrelid::bigint,
       (select xmin::text::bigint from pg_attribute where attrelid = c.oid and attnum = -1), n.nspname = $2 and c.relname = $3,
       array(select relid::oid::bigint from pg_partition_ancestors(c.oid::regclass) where relid <> c.oid),
       n.xmin::text, hashtextextended(concat_ws(' ', n.nspowner, n.nspacl), 0),
       (select coalesce(hashtextextended(string_agg(other.oid || ' ' || other.xmin, ',' order by other.oid), 0), 0)
          from pg_class twin join pg_namespace other on other.oid = twin.relnamespace
         where twin.relname = c.relname and twin.oid <> c.oid and twin.relkind in ('r', 'p') and twin.relpersistence <> 't'
           and not exists (select from pg_publication_rel where prrelid = twin.oid))
  from pg_class c join pg_namespace n on n.oid = c.relnamespace join pg_type y on y.oid = c.reltype left join pg_class toast on toast.oid = c.reltoastrelid
 where c.oid = $1::bigint::oid`

// lookAltered reads what tells later that the table was altered. same is false when it has another name by now.
func (t *PublishedTable) lookAltered(ctx context.Context, conn *pgx.Conn) (same bool, err error) {
	err = conn.QueryRow(ctx, alteredSQL, int64(t.OID), t.Schema, t.Name).Scan(
		&t.Named, &t.Reowned, &t.Toast, &t.Made, &same, &t.Above, &t.Schemas.Written, &t.Schemas.Rights, &t.Schemas.Others)
	if err != nil {
		return false, describe("look up when "+t.String()+" was altered", err)
	}
	return same, nil
}

// PolledTable describes a table that is polled, so that Changed tells what may have hidden rows from the relay. tx is
// the place of its column tx; zero: the rows have marks.
func PolledTable(ctx context.Context, conn *pgx.Conn, def *Definition, tx int16) (PublishedTable, error) {
	t := PublishedTable{Table: def.Table, OID: def.OID, Unwritten: true, Tx: tx}
	_, err := t.lookAltered(ctx, conn)
	t.Toast = 0 // a query finds the rows of a table that was written anew
	return t, err
}

// Replaced gives the tables of a Mark that had another name for a while since, whatever the publication names.
// What was written to a table that had their name then is not among their rows.
func (s *Snapshot) Replaced(ctx context.Context, mark string, tables []*Definition) (replaced []Table, err error) {
	before := marked(mark)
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
	for _, was := range before.Tables {
		if was.Named == "" || !slices.ContainsFunc(tables, func(def *Definition) bool { return def.OID == was.OID && def.Table == was.Table }) {
			continue
		}
		now := PublishedTable{Table: was.Table, OID: was.OID}
		if _, err := now.lookAltered(ctx, s.conn); err != nil {
			return nil, err
		}
		if now.Named != was.Named && !now.Reowned || was.schemaSwapped(now) {
			replaced = append(replaced, was.Table)
		}
	}
	return replaced, nil
}
