package slot

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// addedSQL gives the transaction that has changed a column last, if the column may have been added to its table, and the
// value that older rows got in it. The column is as old as the table where it, or one behind it, is as
// "create table" has left it.
const addedSQL = `
select a.xmin::text, case when a.atthasmissing then (a.attmissingval::text::text[])[1] end
  from pg_attribute a join pg_attribute made on made.attrelid = a.attrelid and made.attname = 'ctid'
 where a.attrelid = $1::bigint::oid and a.attname = $2 and age(a.xmin) >= 0
   and not exists (select from pg_attribute l where l.attrelid = a.attrelid and l.attnum >= a.attnum and l.xmin = made.xmin)`

// PassEmptied leaves rows out of Rows that are older than a column, and have only what "add column" gave them: NULL, or
// its default. That is not what the application wrote, if the column was dropped and added again. It gives their number.
func (s *Snapshot) PassEmptied(ctx context.Context, def *Definition, column string) (n int64, err error) {
	var added string
	var given *string
	err = s.conn.QueryRow(ctx, addedSQL, int64(def.OID), column).Scan(&added, &given)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, nil
	}
	if err != nil {
		return 0, describe("look at the columns of "+def.String(), err)
	}
	empty := pg.QuoteIdent(column) + " is null"
	if given != nil {
		empty = pg.QuoteIdent(column) + "::text is not distinct from " + pg.QuoteLiteral(*given)
	}
	emptied := fmt.Sprintf("case when age(xmin) >= age(%s::xid) then %s else false end", pg.QuoteLiteral(added), empty)
	only := *def
	only.uncopied = append([]string{emptied}, def.uncopied...)
	if err := s.conn.QueryRow(ctx, "select count(*) from "+def.from()+s.where(&only)).Scan(&n); err != nil {
		return 0, s.refused(def, describe("read "+def.String(), err))
	}
	if n > 0 {
		def.uncopied = append(def.uncopied, "not "+emptied)
	}
	return n, nil
}
