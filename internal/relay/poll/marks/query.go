package marks

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll/cursor"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	intactSQL = `select 0 from pg_attribute where attrelid = c.oid and attname = {name} and not attnotnull and not (atthasdef and exists (
select from pg_attrdef where adrelid = attrelid and adnum = attnum and pg_get_expr(adbin, adrelid) not like 'NULL::%'))`

	// shareSQL is {and_share}. md5 is the same in every version of PostgreSQL. Without the case, the server expects
	// so few rows that it sorts all waiting ones in each search.
	shareSQL = ` and case when ('x' || left(md5(coalesce({key}::text, '')), 7))::bit(28)::integer % {shares} = {index} then true else false end`

	countSQL = `select count(*) from {table} w
 where {mark} is null {and_share} and {identity} not in (select unnest(window_seq) from walpost.poll_cursor where source = {cursor})`

	listSQL = `select w.{number}::bigint, {identity} from {table} w
 where {mark} is null {and_share} and {identity} not in (select unnest(window_seq) from walpost.poll_cursor where source = {cursor})
 order by w.{number} limit {limit}`

	newRowsSQL = `select null, row_number() over (order by w.{number}), w.{number}::text, w.walpost_digest, {written}, v.*
  from (select *, {identity} as walpost_digest from {table} w
         where {unmarked} {and_share} and {identity} not in (select unnest(window_seq) from walpost.poll_cursor where source = {cursor})
         order by {number} limit {limit}) w {values}
 order by w.{number}`

	entryRowsSQL = `select null, walpost_place, walpost_number, walpost_wanted, {written}, v.*
  from unnest({numbers}::bigint[], {digests}::bigint[]) with ordinality as u (walpost_number, walpost_wanted, walpost_place)
  join {table} w on w.{number} = walpost_number and {identity} = walpost_wanted {values}
 order by walpost_place limit {limit}`

	firstChangedSQL = `select coalesce(min(array_position({numbers}::bigint[], {number}::bigint)), 0) from {table} w
 where {unmarked} and {identity} <> all ({digests}::bigint[])`

	// markSQL marks the rows that no other transaction has locked. For each row that is still unmarked, it returns the
	// digest, or null if a trigger has changed that, and whether the row was updated. The table's triggers, checks and
	// indexes may need the role's search_path, so the update qualifies every name. Its array is computed once, whereas a
	// plain subquery becomes a join, which may lock all rows again for each row.
	markSQL = `set local statement_timeout = {timeout}; set local search_path to default;
update {table} w set {mark} = pg_catalog.now()
 where {unmarked} and {identity} operator(pg_catalog.=) any (array(
       select {identity} from {table} w
        where {unmarked} and {identity} operator(pg_catalog.=) any ({digests}) for no key update skip locked));
set constraints all immediate; set local search_path = pg_catalog, pg_temp;
select case when {identity} = any ({digests}) then {identity} end, w.xmin = pg_current_xact_id()::xid from {table} w
 where {unmarked} and ({identity} = any ({digests}) or w.xmin = pg_current_xact_id()::xid)`
)

func tracking(t *scan.Table, opt Options) scan.Tracking {
	names := scan.Args{"mark": pg.QuoteIdent(opt.Column), "cursor": pg.QuoteLiteral(opt.Cursor), "and_share": ""}
	if _, share, shares := checkpoint.ShareOf(opt.Cursor); shares > 1 {
		names["and_share"] = t.SQL(shareSQL, scan.Args{"key": pg.QuoteIdent(opt.Key), "shares": shares, "index": share - 1})
	}
	return scan.Tracking{
		Identity: digestSQL(t, opt.ID),
		Planner:  pg.PreferIndexScans, // sorting stays allowed: an index in another order is better than reading all rows
		Intact:   t.SQL(intactSQL, scan.Args{"name": pg.QuoteLiteral(opt.Column)}),
		Names:    names,
	}
}

func pendingRows(t *scan.Table) scan.Pending {
	const unread = "{mark} is null and {number} not in (select unnest(marks) from walpost.poll_cursor where outbox = {name})"
	return scan.Pending{
		From:        t.SQL("{table} w where {mark} is null{and_share}"),
		Unpublished: t.SQL("{mark} is null{and_share}"),
		Movable:     t.SQL("{mark} is null"),
		Unread:      t.SQL(unread, scan.Args{"name": pg.QuoteLiteral(t.String())}),
		Writer:      "xmin", Younger: "age(xmin) < age('%d'::xid)",
	}
}

// digestSQL returns the digest of the row w, which is a stored format. A number alone does not identify a row, since
// "truncate ... restart identity" reuses it. So it is hashed with the event's id, unless that is a number too; or else
// with the time of the insert; or else with xmin, which each update changes, so that the row is published again.
func digestSQL(t *scan.Table, id string) string {
	idTypes := []uint32{pgtype.UUIDOID, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID}
	var hashes []string
	if slices.ContainsFunc(t.Columns, func(c catalog.Column) bool { return c.Name == id && slices.Contains(idTypes, c.TypeOID) }) {
		hashes = append(hashes, `pg_catalog.hashtextextended(w.{id}::pg_catalog.text collate pg_catalog."C", w.{number}::bigint)`)
	}
	if t.Written != "" {
		hashes = append(hashes, `pg_catalog.hashfloat8extended(pg_catalog.date_part('epoch', w.{time}), w.{number}::bigint)`)
	}
	hashes = append(hashes, `pg_catalog.hashtextextended(w.xmin::pg_catalog.text, w.{number}::bigint)`)
	return t.SQL("coalesce("+strings.Join(hashes, ", ")+")", scan.Args{"id": pg.QuoteIdent(id), "time": pg.QuoteIdent(t.Written)})
}

// unmarkedAround returns a condition that finds the unmarked rows of entries, at a cost that depends only on their
// count. It may also match unmarked rows between them. It qualifies every name, for markSQL.
func unmarkedAround(t *scan.Table, entries []cursor.Entry) string {
	const sparse = 4 // numbers per entry, from which a lookup of each is cheaper than one scan of their range
	unmarked := "{mark} is null"
	if t.Unique { // the server would scan the whole of any index on the mark that its statistics call empty
		unmarked = "case when {mark} is null then true else false end"
	}
	low := slices.MinFunc(entries, byNumber).Number
	high := slices.MaxFunc(entries, byNumber).Number
	if uint64(high)-uint64(low) >= sparse*uint64(len(entries)) {
		return t.SQL(unmarked+" and {number} operator(pg_catalog.=) any ({numbers})", scan.Args{"numbers": cursor.Numbers(entries)})
	}
	return t.SQL(unmarked+" and {number} operator(pg_catalog.>=) '{low}' and {number} operator(pg_catalog.<=) '{high}'",
		scan.Args{"low": low, "high": high})
}
