package tablescan

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// filledComment, in a column's comment, is the operator's statement that the NULLs of newer and updated rows are meant.
const filledComment = "walpost: filled"

// addedSQL gives the transaction that has changed a column last, if the column may have been added to its table, the
// value that older rows got in it, and whether it may replace a dropped column of variable length and lacks filledComment.
// The column is as old as the table where it, or one behind it, is as "create table" has left it.
const addedSQL = `
select a.xmin::text, case when a.atthasmissing then (a.attmissingval::text::text[])[1] end,
       exists (select from pg_attribute d where d.attrelid = a.attrelid and d.attisdropped and d.attlen = -1 and d.attnum < a.attnum and age(d.xmin) >= age(a.xmin))
       and strpos(coalesce(col_description(a.attrelid, a.attnum), ''), '` + filledComment + `') = 0
  from pg_attribute a join pg_attribute made on made.attrelid = a.attrelid and made.attname = 'ctid'
 where a.attrelid = $1::bigint::oid and a.attname = $2 and age(a.xmin) >= 0
   and not exists (select from pg_attribute l where l.attrelid = a.attrelid and l.attnum >= a.attnum and l.xmin = made.xmin)`

// findEmptied reports the rows that are older than a column and have only what ADD COLUMN gave them: NULL, or its
// default. If the column was dropped and added again, that is not what the application wrote. An update hides a row's
// age, so all rows with that value count then. found is nil if there are none, and condition selects them.
func (r rowSet) findEmptied(ctx context.Context, column string) (found *problem.Error, condition string, err error) {
	var added string
	var given *string
	var replaces bool
	err = r.conn.QueryRow(ctx, addedSQL, int64(r.def.OID), column).Scan(&added, &given, &replaces)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, "", nil
	}
	if err != nil {
		return nil, "", catalog.Describe("check the columns of "+r.def.String(), err)
	}
	empty := pg.QuoteIdent(column) + " is null"
	if given != nil {
		empty = pg.QuoteIdent(column) + "::text is not distinct from " + pg.QuoteLiteral(*given)
	}
	condition = fmt.Sprintf("case when %s >= age(%s::xid) then %s else false end", pg.RowAge("xmin"), pg.QuoteLiteral(added), empty)
	if replaces {
		condition = "(" + empty + ")"
	}
	var n int64
	err = r.query(ctx, fmt.Sprintf("select count(*) filter (where %s) from %s", condition, r), &n)
	if err != nil || n == 0 {
		return nil, "", err
	}
	return emptiedError(n, r.def, column, replaces), condition, nil
}

// emptiedError tells of such rows of the payload's column. The caller adds to the hint what comes after the update.
func emptiedError(n int64, def *catalog.Definition, column string, replaces bool) *problem.Error {
	are := "are"
	hint := "update these rows with their payloads, or with NULL where that is meant (disable the trigger walpost_append_only for that time)"
	if replaces {
		are = "may be"
		hint += fmt.Sprintf(", and if some keep their value, confirm that with: comment on column %s.%s is '%s'", def, pg.QuoteIdent(column), filledComment)
	}
	return &problem.Error{
		Kind: catalog.ErrTable, Fix: problem.Plain(hint),
		Text: fmt.Sprintf("%d rows of %s %s older than its column %s, and have no value of their own in it: they would be tombstones, or have the column's default", n, def, are, column),
	}
}

// PassEmptied leaves rows out of Rows that have lost their payloads with a dropped column, and tells of them; nil: there are none.
func (s *Snapshot) PassEmptied(ctx context.Context, def *catalog.Definition, column string) (*problem.Error, error) {
	found, condition, err := s.filtered(def).findEmptied(ctx, column)
	if err != nil {
		return nil, s.refused(def, err)
	}
	if found == nil {
		return nil, nil
	}
	def.Uncopied = append(def.Uncopied, "not "+condition)
	return found, nil
}

// RefuseEmptied is an error where such rows are selected.
func (c *Cursor) RefuseEmptied(ctx context.Context, sel Selection, column string) error {
	rows, err := c.selected(ctx, sel)
	if err != nil {
		return err
	}
	e, _, err := rows.findEmptied(ctx, column)
	if e == nil {
		return err
	}
	e.Fix = problem.Do("%s, and run this again", e.Remedy()).Or("or select other rows")
	return e
}

// RefuseEmptiedRows is an error where such rows are among those that wait, for which waits is a condition.
func RefuseEmptiedRows(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column, waits string) error {
	e, condition, err := rowSet{conn: conn, def: def}.where(waits).findEmptied(ctx, column)
	if e == nil {
		return err
	}
	e.Fix = e.Remedy().Then("the relay then resumes").
		Or("To list the rows: select * from %s where %s and %s", fromClause(def), waits, condition)
	return e
}
