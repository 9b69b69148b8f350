package poll

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// A number does not identify a row: after "truncate … restart identity", or in a table that has taken the name, a new row has the number of an
// old one. So the cursor keeps a digest with each number. Only a row with that digest gets the mark, and only that row is left out of a look.

// taken is a row that the cursor names. A digest of zero fits no row.
type taken struct{ number, digest int64 }

func byNumber(a, b taken) int { return cmp.Compare(a.number, b.number) }

func numbersOf(rows []taken) string { return arrayOf(rows, func(r taken) int64 { return r.number }) }
func digestsOf(rows []taken) string { return arrayOf(rows, func(r taken) int64 { return r.digest }) }

// digestColumn is what a look adds to the columns of the table. It is not published.
const digestColumn = "walpost_digest"

// identify takes the column with the event's id for the digest, if it has a UUID or text. Numbers can begin anew.
func (o *outbox) identify(def *slot.Definition, id Key) {
	if id == nil {
		return
	}
	name := id(def)
	for _, c := range def.Columns {
		if c.Name == name && slices.Contains([]uint32{pgtype.UUIDOID, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID}, c.TypeOID) {
			o.id = name
		}
	}
}

// digest is that of the row w: a hash of its number, and of the first that it has of the event's id, the time when it was written, and the
// transaction that wrote it. The transaction comes last, because each update changes it: then the row is published again. All names have
// their schema, for markSQL.
func (o *outbox) digest() string {
	seed, sql := ", w."+pg.QuoteIdent(o.number)+"::bigint)", "coalesce("
	if o.id != "" {
		sql += "pg_catalog.hashtextextended(w." + pg.QuoteIdent(o.id) + `::pg_catalog.text collate pg_catalog."C"` + seed + ", "
	}
	if o.started != "" {
		sql += "pg_catalog.hashfloat8extended(pg_catalog.date_part('epoch', w." + pg.QuoteIdent(o.started) + ")" + seed + ", "
	}
	return sql + "pg_catalog.hashtextextended(w.xmin::pg_catalog.text" + seed + ")"
}

// unmarkedAround is a condition that finds those of rows that have no mark, at a cost that depends only on their count. It may
// also match unmarked rows between them. All names have their schema, for markSQL.
func (o *outbox) unmarkedAround(rows []taken) string {
	const sparse = 4 // numbers for each row, from which a search for each is cheaper than one scan of their range
	number := pg.QuoteIdent(o.number)
	unmarked := pg.QuoteIdent(o.marks) + " is null"
	if o.unique { // the server would scan the whole of any index on the mark that its statistics call empty
		unmarked = "case when " + unmarked + " then true else false end"
	}
	low := slices.MinFunc(rows, byNumber).number
	high := slices.MaxFunc(rows, byNumber).number
	if uint64(high)-uint64(low) >= sparse*uint64(len(rows)) {
		return unmarked + " and " + number + " operator(pg_catalog.=) any (" + numbersOf(rows) + ")"
	}
	return fmt.Sprintf("%s and %s operator(pg_catalog.>=) '%d' and %[2]s operator(pg_catalog.<=) '%[4]d'", unmarked, number, low, high)
}

// fresh gives the rows w that meet a condition, and that the cursor does not name.
func (o *outbox) fresh(source, condition string) string {
	return pg.QuoteQualified(o.table.Schema, o.table.Name) + " w where " + condition + " and " + o.digest() +
		" not in (select unnest(window_seq) from walpost.poll_cursor where source = " + pg.QuoteLiteral(source) + ")"
}

// named gives the rows w that have the numbers of these rows, each with its walpost_place in the list and the digest that is walpost_wanted.
func (o *outbox) named(rows []taken) string {
	return "unnest(" + numbersOf(rows) + "::bigint[], " + digestsOf(rows) + "::bigint[]) with ordinality as u (walpost_number, walpost_wanted, walpost_place) join " +
		pg.QuoteQualified(o.table.Schema, o.table.Name) + " w on w." + pg.QuoteIdent(o.number) + " = walpost_number"
}

// forgetChanged looks at the rows that another session has begun with. One that has another digest now is read as a new row. It may be the same event
// still, and the later events of its aggregate must not pass it. So the rows after it are read as new ones, too.
func (s *Stream) forgetChanged(ctx context.Context) error {
	if len(s.again) == 0 {
		return nil
	}
	o := s.outbox
	place, err := s.count(ctx, "select coalesce(min(array_position("+numbersOf(s.again)+"::bigint[], "+pg.QuoteIdent(o.number)+"::bigint)), 0)"+
		" from "+pg.QuoteQualified(o.table.Schema, o.table.Name)+" w where "+o.unmarkedAround(s.again)+" and "+
		o.digest()+" <> all ("+digestsOf(s.cursor.marking.rows)+"::bigint[])")
	if err != nil {
		return pg.Describe(err)
	}
	for i := int(place) - 1; i >= 0 && i < len(s.again); i++ {
		s.again[i].digest = 0 // the cursor has the same memory
	}
	return nil
}
