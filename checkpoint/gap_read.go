package checkpoint

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// gapTables has a row for each table entry of the gap g.
var gapTables = stored.TablesSQL("g.tables")

// youngerSQL lists the names among the tables of gap g that belong to an unknown table c, unless c took the name in
// the transaction in which a known table gave it up. A rename rewrites the row type, and a system column is
// written only when its table is created.
var youngerSQL = `array(
  select distinct was.name from ` + gapTables + ` was
    join pg_namespace n on n.nspname = (parse_ident(was.name))[1]
    join pg_class c on c.relnamespace = n.oid and c.relname = (parse_ident(was.name))[2]
    join pg_type renamed on renamed.oid = c.reltype
    join pg_attribute created on created.attrelid = c.oid and created.attnum = -1
   where was.oid <> 0 and g.reason not in ('publication_changed', 'table_unknown')
     and c.oid not in (select known.oid from ` + gapTables + ` known where known.oid <> 0)
     and not exists (select from ` + gapTables + ` known join pg_class older on older.oid = known.oid join pg_type gave_up on gave_up.oid = older.reltype
                      where known.name = was.name and gave_up.xmin in (renamed.xmin, created.xmin)))`

// gapOffsetsSQL gives the offsets of gap g. It adds the partitions that were first written since the gap was noted,
// because a backfill may publish all their records again.
const gapOffsetsSQL = `coalesce(g.offsets, '[]') || coalesce((
  select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(first_offset, older_offset, log_offset)))
    from walpost.checkpoint_offset o
   where o.slot = g.slot and g.reason <> 'kafka_lost' and not coalesce(g.offsets, '[]') @> jsonb_build_array(jsonb_build_object('Topic', topic, 'Number', partition))), '[]')`

// openGaps reads the open gaps of slot $1. Columns that older releases lack are read through to_jsonb.
var openGaps = `
select id, slot, from_lsn::text, coalesce(to_lsn, '0/0')::text, reason, detail, coalesce(published_before::text, ''), noted_at,
       requested_at is not null, problem, coalesce((to_jsonb(g) ->> 'rows_read')::bigint, 0), (to_jsonb(g) ->> 'deleted')::bigint,
       coalesce(to_jsonb(g) ->> 'counted_in', ''), coalesce((to_jsonb(g) ->> 'deletes')::boolean, true), coalesce((to_jsonb(g) ->> 'dropped')::boolean, true), recent,
       ` + gapOffsetsSQL + ` as all_offsets,
       reason <> 'table_unknown' and exists (select from ` + gapTables + ` t where t.dumped) as copied,
       tables as entries,
       array(select t.name from ` + gapTables + ` t where not t.replaced) as names,
       array(select t.name from ` + gapTables + ` t where t.replaced) as replaced,
       array(select t.name from ` + gapTables + ` t where t.oid <> 0 and not exists (select from pg_class c where c.oid = t.oid)) as dropped_tables,
       ` + youngerSQL + ` as younger,
       ` + namesakesSQL + ` as others
  from walpost.gap g where slot = $1 and closed_at is null order by id`

// Gaps are those that are open.
func (s *Store) Gaps(ctx context.Context) (gaps []Gap, err error) {
	err = s.do(ctx, "read the gaps", func(conn *pgx.Conn) error {
		gaps, err = OpenGaps(ctx, conn, s.slot)
		return err
	})
	return gaps, err
}

// OpenGaps are the open gaps of a slot. A database without the table has none that
// are known: ErrNoStore.
func OpenGaps(ctx context.Context, db Executor, slot string) ([]Gap, error) {
	rows, err := db.Query(ctx, openGaps, slot)
	if err != nil {
		return nil, noStore(err)
	}
	gaps, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (g Gap, err error) {
		var from, to string
		var offsets []offsetOf
		if err = row.Scan(&g.ID, &g.Slot, &from, &to, &g.Reason, &g.Detail, &g.PublishedBefore, &g.NotedAt,
			&g.Requested, &g.Problem, &g.Read, &g.Deleted, &g.CountedIn, &g.Deletes, &g.PartitionsDropped, &g.Recent, &offsets, &g.Copied, &g.Entries, &g.Tables, &g.Replaced, &g.Dropped, &g.Younger, &g.Others); err != nil {
			return g, err
		}
		var flags stored.GapFlags
		if flags, g.Recent, err = stored.CutGapFlags(g.Recent); err != nil {
			return g, err
		}
		g.Only, g.NewTables, g.Asked = flags.Only, flags.NewTables, flags.Asked
		g.Wanted = Wanted{From: flags.WantedFrom, All: flags.WantedAll}
		if g.Polled = IsCursor(g.Slot); g.Reason == KafkaLost {
			g.Losses = len(offsets)
		}
		g.Offsets = make(map[Partition]int64, len(offsets))
		for _, o := range offsets {
			g.Offsets[o.Partition] = o.Offset
		}
		if g.From, err = pglogrepl.ParseLSN(from); err != nil {
			return g, err
		}
		g.To, err = pglogrepl.ParseLSN(to)
		return g, err
	})
	for i, is := 0, apart(gaps); i < len(gaps); i++ {
		gaps[i].Apart = is
	}
	return gaps, noStore(err)
}

// Filled is when what was missing in a gap was published from the table, also where the gap stayed
// open. The records of that have times between From and To, and so have copies of events that
// Kafka had already.
type Filled struct{ Noted, From, To time.Time }

// filled says of a gap that it is closed, and that the relay has published what was missing.
var filled = `coalesce(` + stored.BackfilledSQL("g.closed_because") + `, false)`

// FilledGaps reads that. It knows the gaps by what the relay writes when it has published.
func FilledGaps(ctx context.Context, db Executor, slot string) ([]Filled, error) {
	rows, err := db.Query(ctx, `select noted_at, coalesce(requested_at, noted_at), coalesce(closed_at, now()) from walpost.gap
    where slot = $1 and (`+stored.BackfilledSQL("closed_because")+` or `+stored.BackfilledSQL("problem")+`) order by id`, slot)
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Filled])
	return list, noStore(err)
}

// ClosedBecause tells how the newest gap was closed.
func ClosedBecause(ctx context.Context, db Executor, slot string) (because string, err error) {
	rows, err := db.Query(ctx, "select closed_because from walpost.gap where slot = $1 and closed_at is not null order by closed_at desc limit 1", slot)
	if err != nil {
		return "", noStore(err)
	}
	because, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[string])
	return because, noStore(err)
}
