package catalog

import (
	"slices"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Rewrite is a rewrite of a table or partition that SET LOGGED may have caused.
type Rewrite struct {
	// Partition is empty if the table itself was rewritten.
	Partition stored.RewrittenPartition
	// LaterColumns are the numbers of the table's columns that were changed after the rewrite.
	LaterColumns []int16
	// FilledColumns are the numbers of its NOT NULL columns without a stored missing value, for which every row has a value.
	FilledColumns []int16
}

// rewriteSQL returns a join that adds the columns of a Rewrite, as rewrite.later and rewrite.filled. They are null unless SET LOGGED
// may have rewritten a heap. Both arguments are SQL: heap is the alias of a row of pg_class, and table is the OID of the outbox table.
//
// ALTER TABLE creates a TOAST table in the transaction that ties it to the heap, whereas pg_repack creates it earlier,
// and VACUUM FULL, CLUSTER and TRUNCATE keep the old one. A column or default that the same transaction wrote explains the rewrite.
func rewriteSQL(heap, table string) string {
	return `left join lateral (
  select array(select a.attnum from pg_attribute a
                where a.attrelid = ` + table + ` and a.attnum > 0 and ` + pg.RowAge("a.xmin") + ` < ` + pg.RowAge("created.xmin") + `),
         array(select a.attnum from pg_attribute a join pg_attribute own on own.attrelid = ` + heap + `.oid and own.attname = a.attname
                where a.attrelid = ` + table + ` and a.attnum > 0 and own.attnotnull and not own.atthasmissing)
    from pg_attribute created
    join pg_depend tie on tie.classid = 'pg_class'::regclass and tie.objid = created.attrelid and tie.deptype = 'i' and tie.xmin = created.xmin
   where created.attrelid = ` + heap + `.reltoastrelid and created.attnum = -1
     and not exists (select from pg_attribute a where a.attrelid = ` + heap + `.oid and a.xmin = created.xmin)
     and not exists (select from pg_attrdef d where d.adrelid = ` + heap + `.oid and d.xmin = created.xmin)
   limit 1) rewrite (later, filled) on true`
}

// unexplainedRewrite returns a rewrite since t that may have ended a time without WAL, or nil.
func (t PublishedTable) unexplainedRewrite(now PublishedTable) *Rewrite {
	// A second change of a column, such as SET NOT NULL, hides which transaction gave it its type.
	retyped := func(column int16) bool {
		i := int(column) - 1
		return i < min(len(t.Types), len(now.Types)) && now.Types[i] != t.Types[i] && now.Types[i] != 0
	}
	for _, rewrite := range now.Suspect {
		// DROP DEFAULT likewise hides which transaction added a column, and filled it by the rewrite.
		added := func(column int16) bool {
			return len(t.Types) > 0 && int(column) > len(t.Types) && slices.Contains(rewrite.FilledColumns, column)
		}
		if t.predates(rewrite, now) && !slices.ContainsFunc(rewrite.LaterColumns, retyped) && !slices.ContainsFunc(rewrite.LaterColumns, added) {
			return &rewrite
		}
	}
	return nil
}

// predates reports whether t was read before one of now's rewrites. It is false if a stored mark cannot tell.
func (t PublishedTable) predates(rewrite Rewrite, now PublishedTable) bool {
	if rewrite.Partition == "" {
		return now.Toast != t.Toast && t.Named != "" && now.Membership == 0 // a table that a publication names stays logged
	}
	return t.Rewritten != nil && !slices.ContainsFunc(t.Rewritten, rewrite.Partition.Is)
}
