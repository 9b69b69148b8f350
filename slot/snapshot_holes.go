package slot

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// numbers are those that a sequence gives to the rows of a table, one by one.
type numbers struct {
	column, sequence string
	first, last      int64 // last is below first where there was none, and -1 where the role may not read it
}

const numbersSQL = filledSQL + `
select f.attname, name, q.seqstart, case when has_sequence_privilege(name, 'usage, select') then coalesce(pg_sequence_last_value(name::regclass), q.seqstart - 1) else -1 end
  from filled f join pg_class c on c.oid = $1::bigint::oid join pg_namespace n on n.oid = c.relnamespace
 cross join lateral (select coalesce(pg_get_serial_sequence(format('%I.%I', n.nspname, c.relname), f.attname), substring(f.by from 'nextval\(''(.+?)''::regclass\)'))) s (name)
  join pg_sequence q on q.seqrelid = name::regclass
 where f.one_by_one order by f.attnum limit 1`

// restartedSQL is when a server has crashed or was promoted. A standby says something else.
const restartedSQL = `select coalesce(pg_last_xact_replay_timestamp(), stats_reset) from pg_stat_archiver`

// readSequences queries what Holes needs, unless NoHoles is set. It must run before the snapshot is taken, which waits
// for the transactions that have these numbers. conn should lead to the primary: on a standby, a sequence is up to 32 too high.
func (s *Snapshot) readSequences(ctx context.Context, conn *pgx.Conn) error {
	if s.opt.NoHoles {
		return nil
	}
	s.numbers = make(map[uint32]numbers)
	for _, def := range s.opt.Tables {
		var n numbers
		complete, err := pg.Inquire(ctx, conn, numbersSQL, func(sql string) error {
			return conn.QueryRow(ctx, sql, int64(def.OID)).Scan(&n.column, &n.sequence, &n.first, &n.last)
		})
		if errors.Is(err, pgx.ErrNoRows) || err == nil && !complete {
			continue
		}
		if err != nil {
			return describe("check the sequence of "+def.String(), err)
		}
		s.numbers[def.OID] = n
	}
	if err := pg.InquireRow(ctx, conn, restartedSQL).Scan(&s.restarted); err != nil {
		return describe("read the server's start time", err)
	}
	return nil
}

// holesSQL gives the holes between numbers, and after the last one. After a crash or a promotion the
// sequence goes on up to 32 numbers further. That is one hole, between rows from before and from after:
// a promoted server knows the last transaction that it got, and one that has crashed counts again since.
const holesSQL = `
select before + 1, n - 1 from (
  select n, at, lag(n, 1, $1::bigint - 1) over given as before, lag(at, 1, '-infinity') over given as was from (
    select %[1]s::bigint as n, %[3]s as at from %[2]s where %[1]s between $1 and $2 union all select $2::bigint + 1, 'infinity') numbers
  window given as (order by n)) pairs
 where n > before + 1 and (n - before > 33 or (coalesce(was, '-infinity') <= $3::timestamptz and at > $3) is not true) order by n limit 10000`

// Holes looks whether a table lacks rows that were written since WrittenSince, by the numbers that a
// sequence has given them. It does not use the server's statistics. recent is that of Kept; all says
// that older rows count, too. An *Error says what is lacking, or why that cannot be told.
//
// The sequence must have CACHE 1 and INCREMENT 1. Two kinds of holes are tolerated, so deletions within them go
// unnoticed: the one of holesSQL, and those that rollbacks explain (usualHoles). A promoted server forgets the time of its
// promotion when it restarts, and then that hole counts. Before the first published event, no row shows where the numbers begin.
//
// Deprecated: rollbacks and crashes leave holes too, so holes prove nothing. Use Anchor.
func (s *Snapshot) Holes(ctx context.Context, def *Definition, recent []string, all bool) error {
	if s.opt.NoHoles {
		return errors.New("the snapshot has not read the sequences: take it with OpenSnapshot, without NoHoles")
	}
	n, ok := s.numbers[def.OID]
	none := withWay(&Error{
		Kind: ErrTable, Text: "rows of " + def.String() + " may have been deleted before they were published: the server's count of deleted rows does not tell, as after a crash or a promotion, and the table has no column with numbers from a sequence, which would tell",
		Fix: problem.Do("compare with what the application knows").Then("then %q", walpost.GiveUp),
	})
	if !ok {
		return none
	}
	if n.last < 0 {
		return withWay(&Error{
			Kind: ErrTable, Text: "rows of " + def.String() + " may have been deleted before they were published: the relay may not read the sequence of column " + n.column + ", which would tell",
			Fix: problem.Do("grant select on sequence %s to %s; then %q", n.sequence, pg.QuoteIdent(s.conn.Config().User), walpost.Recover),
		})
	}
	column, first := pg.QuoteIdent(n.column), n.first
	if !all {
		var known *int64
		if err := s.conn.QueryRow(ctx, "select coalesce(("+s.firstSQL(def, column, recent)+"), (select min("+column+") from "+def.from()+"))::bigint").Scan(&known); err != nil {
			return describe("check for deleted rows of "+def.String(), err)
		}
		if known != nil {
			first = *known
		}
		if known != nil && first > n.last { // the application has given the numbers
			return none
		}
	}
	at, err := WrittenAt(ctx, s.conn, def, "")
	if errors.Is(err, ErrTable) {
		at = "null::timestamptz"
	} else if err != nil {
		return err
	}
	rows, err := s.conn.Query(ctx, fmt.Sprintf(holesSQL, column, def.from(), at), first, n.last, s.restarted)
	if err != nil {
		return describe("check for deleted rows of "+def.String(), err)
	}
	type hole struct{ First, Last int64 }
	holes, err := pgx.CollectRows(rows, pgx.RowToStructByPos[hole])
	if err != nil {
		return describe("check for deleted rows of "+def.String(), err)
	}
	var lacking, inARow int64
	for _, h := range holes {
		lacking, inARow = lacking+h.Last-h.First+1, max(inARow, h.Last-h.First+1)
	}
	if most, longest, err := s.usualHoles(ctx, def, column, first, n.last-first+1); err != nil || lacking <= most && inARow <= longest {
		return err
	}
	var list []string
	for _, h := range holes[:min(len(holes), 5)] {
		list = append(list, fmt.Sprintf("%d to %d", h.First, h.Last))
	}
	if len(holes) > len(list) {
		list = append(list, "more")
	}
	return withWay(&Error{
		Kind: ErrTable, Text: fmt.Sprintf("column %s of %s lacks the numbers %s: rows were deleted before they were published, or an insert was rolled back, or the sequence has skipped them in a crash or a promotion",
			n.column, def, strings.Join(list, ", ")),
		Fix: problem.Do("compare with what the application knows").
			Or("if it has deleted none of these rows, or they are not wanted, %q", walpost.GiveUp).
			Then("Cleanup leaves such holes, too, between rows that it keeps"),
	})
}

// usualSQL gives the lengths of the holes among the thousand numbers before the given one, the shortest first, and how many numbers that are.
const usualSQL = `
select coalesce(array_agg(next - n - 1 order by next - n) filter (where next > n + 1), '{}'), coalesce($1::bigint - min(n), 0) from (
  select %[1]s::bigint as n, lead(%[1]s::bigint, 1, $1::bigint) over (order by %[1]s) as next
    from %[2]s where %[1]s >= $1::bigint - 1000 and %[1]s < $1::bigint) pairs`

// usualFrom is how many holes it takes to show that an application rolls inserts back. Fewer may be of crashes, or of an operator.
const usualFrom = 5

// usualHoles is how many of so many numbers may be lacking from first on, because inserts of this
// application are rolled back, and how many of them in a row. It looks at the rows before first: all were published, and no deletion
// among them is known.
func (s *Snapshot) usualHoles(ctx context.Context, def *Definition, column string, first, among int64) (most, longest int64, err error) {
	var lengths []int64
	var span, lacking int64
	if err := s.conn.QueryRow(ctx, fmt.Sprintf(usualSQL, column, def.from()), first).Scan(&lengths, &span); err != nil {
		return 0, 0, describe("check for inserts into "+def.String()+" that were rolled back", err)
	}
	if span < 100 || len(lengths) < usualFrom {
		return 0, 0, nil
	}
	longest = 3 + 3*lengths[len(lengths)/2]
	for _, n := range lengths {
		if n <= longest { // a longer one has another reason
			lacking += n
		}
	}
	if lacking > span/4 { // so many have another reason, such as cleanup
		return 0, 0, nil
	}
	return 3 + 3*among*lacking/span, longest, nil
}

// firstSQL gives the number from which on none may be lacking: that of the rows which were published
// last, or else of the newest row from before WrittenSince.
func (s *Snapshot) firstSQL(def *Definition, column string, recent []string) string {
	if xid, found := stored.LastTransaction(recent, def.String()); found {
		return "select min(" + column + ") from " + def.from() + " where " + pg.RowAge("xmin") + " <= (select " + pg.Age(pg.QuoteLiteral(xid)+"::xid") + ")"
	}
	if s.opt.WrittenSince == "" {
		return "null"
	}
	return "select max(" + column + ") from " + def.from() + " where not " + pg.WrittenSince(pg.QuoteLiteral(s.opt.WrittenSince)+"::xid8")
}
