package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

const createGap = `create table if not exists walpost.gap (
  id                bigint generated always as identity primary key,
  slot              text not null,
  from_lsn          pg_lsn not null,
  to_lsn            pg_lsn,
  reason            text not null,
  detail            text not null,
  tables            text[] not null default '{}',
  published_before  xid8,
  offsets           jsonb,
  recent            text[] not null default '{}',
  requested_at      timestamptz,
  problem           text not null default '',
  rows_read         bigint not null default 0,
  deleted           bigint,
  counted_in        text not null default '',
  deletes           boolean not null default false,
  parts             jsonb,
  dropped           boolean not null default false,
  noted_at          timestamptz not null default now(),
  closed_at         timestamptz,
  closed_by         text,
  closed_because    text
)`

// notFromDump says that the checkpoint did not come from a dump, as far as that is known.
const notFromDump = `(written_by is null or written_by::xid = checkpoint.xmin)`

// Fragments on the table entry t of a checkpoint.
const (
	// concernsGap is the condition that a new gap gets the table: it exists, or it was published when the relay last
	// checked. After a dump neither can be told from the OID.
	concernsGap = `(not ` + notFromDump + ` or exists (select from pg_class where pg_class.oid::bigint = ` + stored.EntryOIDSQL + `)
       or ` + stored.EntryInMarkSQL + `)`
	// entryOfGap is the entry that the gap gets.
	entryOfGap = `case when ` + notFromDump + ` then t else ` + stored.EntryAsDumpedSQL + ` end`
)

// givenTables has a row for each table entry that NoteGap is given.
var givenTables = stored.TablesSQL("@tables::text[]")

// noteGap updates a gap that is found again while it is open, and otherwise inserts it. A table that is not configured
// gets one gap only, even if that is closed: an operator may have said that the table is no outbox.
var noteGap = `
with known as (` + updateSameGap + ` returning id),
evidence as (` + deletionEvidence + `)
insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, requested_at, published_before, recent, deleted, counted_in, deletes, parts, dropped, tables, offsets)
select @slot, @from::pg_lsn, nullif(@to::pg_lsn, '0/0'), @reason, @detail, case when @requested then now() end,
       ` + newGapPublishedBefore + `,
       coalesce(e.recent, '{}') || @flags::text[], e.deleted, coalesce(e.counted_in, ''), coalesce(e.deletes, false),
       case when @only then ` + partitionsOf("select t.oid from "+givenTables+" t") + ` else e.parts end, coalesce(e.dropped, false),
       ` + newGapTables + `,
       ` + newGapOffsets + `
  from (select) one left join evidence e on true
 where not @lengthened and not exists (select from known)
   and not exists (select from walpost.gap g, ` + gapTables + ` t, ` + givenTables + ` given
                    where g.slot = @slot and g.reason = @reason and g.reason = 'table_unknown' and t.name = given.name)`

// updateSameGap updates the open gap for which Gap.Same holds, and adds the given Replaced tables to it.
//
// The gap of a moved slot never shrinks, because a relay can finish its comparison after another has noted a later
// move. The gap of a slot that is gone loses any end that it had, and the next slot gives it a new one.
var updateSameGap = `
  update walpost.gap set
         to_lsn = case when reason = 'slot_moved' and to_lsn > @to::pg_lsn then to_lsn
                       when @to::pg_lsn <> '0/0' then @to::pg_lsn
                       when reason not in ('slot_missing', 'slot_lost') then to_lsn end,
         detail = @detail,
         problem = case when reason = 'another_kafka' and detail <> @detail then '' else problem end,
         tables = tables || array(select t.entry from ` + givenTables + ` t where t.replaced and t.entry <> all (tables))
   where slot = @slot and closed_at is null and from_lsn = @from::pg_lsn and reason = @reason
     and (reason <> 'publication_changed' or (published_before is null) = (@published_before = '') and
          (@lengthened or @only = ` + stored.OnlyFlagSQL("recent") + ` and (@published_before <> '' and not @only or tables @> @tables::text[])))`

// deletionEvidence selects what a new gap copies from the checkpoint to detect deleted rows. For a moved slot the values
// come from the column advanced, which has kept them as they were when the move was noticed. After a dump, only the
// names of partitions are valid.
const deletionEvidence = `
  select k.recent, k.deleted, k.counted_in, checkpoint.deletes, checkpoint.dropped,
         case when ` + notFromDump + ` or k.parts is null then k.parts
              else (select coalesce(jsonb_agg(p - 'OID' - 'File'), '[]') from jsonb_array_elements(k.parts) p) end as parts
    from walpost.checkpoint,
         lateral (select recent, deleted, counted_in, parts from jsonb_populate_record(checkpoint,
           case when @reason = '` + SlotMoved + `' and ` + notFromDump + ` then nullif(to_jsonb(checkpoint) -> 'advanced', 'null') end)) k
   where slot = @slot`

// newGapPublishedBefore is the older of the given transaction id and the checkpoint's. A backfill thus includes rows that
// the stream would bring too, so that an aggregate's older events are published before those of the gap.
const newGapPublishedBefore = `case when @published_before <> '' then least(nullif(@published_before, '')::xid8,
  (select published_before from walpost.checkpoint where slot = @slot and ` + notFromDump + ` and age(xmin) <= age(published_before::xid))) end`

// newGapTables are the given tables and, unless the gap is limited to those, the checkpoint's. If Kafka has lost records,
// every table counts that was ever an outbox.
const newGapTables = `@tables::text[] || array(
  select ` + entryOfGap + ` from walpost.checkpoint, unnest(checkpoint.tables) t
   where slot = @slot and not @only and t <> all (@tables::text[]) and (@reason in ('kafka_lost', 'another_kafka') or ` + concernsGap + `))`

// newGapOffsets are the given offsets, or else the checkpoint's. noteLost sets those of a kafka_lost gap.
const newGapOffsets = `coalesce(nullif(@offsets, '')::jsonb, (
  select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(older_offset, log_offset)))
    from walpost.checkpoint_offset where slot = @slot and @reason <> 'kafka_lost'))`

// noteLost says of a gap which partitions it is about, and has a successor read what they have since.
// A refill that is under way does not know of them, and so does not close the gap.
const noteLost = `
with lost as (select * from unnest($2::text[], $3::integer[], $4::bigint[]) as l (topic, partition, log_offset)),
named as (
  update walpost.gap set requested_at = null, problem = '', offsets = coalesce(offsets, '[]') || (select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', log_offset)) from lost)
   where slot = $1 and closed_at is null and reason = 'kafka_lost')
update walpost.checkpoint_offset o set log_offset = least(o.log_offset, l.log_offset), older_offset = least(o.older_offset, l.log_offset),
       newer_offset = least(o.newer_offset, l.log_offset), first_offset = least(o.first_offset, l.log_offset)
  from lost l where o.slot = $1 and o.topic = l.topic and o.partition = l.partition`

// NoteGap is the method of that name, on a connection of the caller.
func NoteGap(ctx context.Context, db Executor, slot string, g Gap) error {
	var known []byte // offsets that are older than those of now
	if g.ID == 0 && len(g.Offsets) > 0 {
		var err error
		if known, err = json.Marshal(offsetsOf(g.Offsets)); err != nil {
			return err
		}
	}
	flags := stored.GapFlags{Only: g.Only && g.Reason == PublicationChanged, NewTables: g.NewTables}
	_, err := run(ctx, db, noteGap, pgx.StrictNamedArgs{
		"slot": slot, "from": g.From.String(), "to": g.To.String(), "reason": g.Reason, "detail": logging.Mask(g.Detail),
		"published_before": g.PublishedBefore, "lengthened": g.Lengthened, "requested": g.NewTables, "flags": flags.Entries(),
		"tables": append([]string{}, g.Tables...), "only": g.Only || g.Reason == TableUnknown, "offsets": string(known),
	})
	if err != nil || len(g.Lost) == 0 {
		return err
	}
	var topics []string
	var partitions []int32
	var offsets []int64
	for p, offset := range g.Lost {
		topics, partitions, offsets = append(topics, p.Topic), append(partitions, p.Number), append(offsets, offset)
	}
	_, err = run(ctx, db, noteLost, slot, topics, partitions, offsets)
	return err
}

const closeGap = `
update walpost.gap set closed_at = now(), closed_by = session_user, closed_because = $3
 where slot = $1 and id = $2 and closed_at is null`

// CloseGap gives a gap up, or says that it is refilled. It is false when there is no
// open gap of that number.
func CloseGap(ctx context.Context, db Executor, slot string, id int64, because string) (closed bool, err error) {
	n, err := run(ctx, db, closeGap, slot, id, because)
	return n > 0, err
}

// newSlot gives gaps that were open-ended the position at which a new slot begins, and
// lets the relay begin there. The offsets in Kafka stay what they are. The publication of another
// database cluster says nothing of the one here, and after a dump its tables do not either: they
// have other OIDs.
const newSlot = `
with ended as (
  update walpost.gap set to_lsn = $2::pg_lsn where slot = $1 and closed_at is null and to_lsn is null and reason <> 'table_unknown')
update walpost.checkpoint set lsn = $2::pg_lsn, system_identifier = coalesce(nullif($3, ''), system_identifier),
       publication = case when $3 in ('', system_identifier) and ` + notFromDump + ` then publication else '' end,
       tables = case when ` + notFromDump + ` then tables else '{}' end, parts = case when ` + notFromDump + ` then parts end, ` + setWrittenBy + ` where slot = $1`

// NewSlot says that a new slot begins at lsn: what committed after that is not
// missing.
func NewSlot(ctx context.Context, db Executor, slot, systemID string, lsn pglogrepl.LSN) error {
	_, err := run(ctx, db, withoutPositions, slot, systemID)
	if err == nil {
		_, err = run(ctx, db, newSlot, slot, lsn.String(), systemID)
	}
	return err
}

// PublishedByOther notes that another tool has streamed from the slot up to lsn, and has
// published what it confirmed. The relay finds the events that the tool has published beyond
// lsn in Kafka, by their content.
func PublishedByOther(ctx context.Context, db Executor, slot string, lsn pglogrepl.LSN) error {
	_, err := run(ctx, db, `update walpost.checkpoint set lsn = $2::pg_lsn, producers = '{}', `+setWrittenBy+` where slot = $1 and lsn <= $2::pg_lsn`, slot, lsn.String())
	return err
}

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

// NoteGap makes a gap durable. One that is known already is not noted twice.
func (s *Store) NoteGap(ctx context.Context, g Gap) error {
	return s.do(ctx, "record a gap", func(conn *pgx.Conn) error {
		g.Detail = storable(conn, g.Detail)
		if err := s.withSyncCommit(ctx, conn, func(ctx context.Context) error {
			if conn.PgConn().TxStatus() == 'T' {
				return NoteGap(ctx, conn, s.slot, g)
			}
			// A gap without its partitions would be refilled with no row, and closed.
			return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return NoteGap(ctx, tx, s.slot, g) })
		}); err != nil {
			return err
		}
		return s.forgetTopicIDs(ctx, conn, g.Lost)
	})
}

// Same says that two notes are of one gap. A gap of named tables is not one of other tables, or of all. A note that only
// moves the end of a gap names no tables.
func (g Gap) Same(other Gap) bool {
	switch {
	case g.From != other.From || g.Reason != other.Reason:
		return false
	case g.Reason != PublicationChanged:
		return true
	case (g.PublishedBefore == "") != (other.PublishedBefore == ""):
		return false
	case g.Lengthened || other.Lengthened:
		return true
	case g.ofItsTables() && other.ofItsTables():
		return slices.Equal(g.names(), other.names())
	}
	return g.Only == other.Only
}

// ofItsTables says that the gap has rows of no other tables than those that it names.
func (g Gap) ofItsTables() bool { return g.Only || g.OfAnyAge() }

// names are the tables without their OIDs, which a gap has until it is written.
func (g Gap) names() (names []string) {
	for _, entry := range g.Tables {
		names = append(names, stored.TableName(entry))
	}
	return names
}

// Unpublished says that the publication may have left out rows at a position, or columns of them, and that the gap is of
// all these tables. Then the stream can go on behind the gap.
func (g Gap) Unpublished(at pglogrepl.LSN, tables []string) bool {
	if g.Reason != PublicationChanged || at < g.From || at >= g.To {
		return false
	}
	names := g.names()
	return !g.ofItsTables() || !slices.ContainsFunc(tables, func(table string) bool { return !slices.Contains(names, table) })
}

// noted gives gaps, also closed ones, with what Same and Unpublished need.
func (s *Store) noted(ctx context.Context, conn *pgx.Conn, reason, where string, at pglogrepl.LSN) ([]Gap, error) {
	rows, err := conn.Query(ctx, `
select from_lsn::text, coalesce(to_lsn, '0/0')::text, reason, coalesce(published_before::text, ''),
       array(select t.entry from `+stored.TablesSQL("tables")+` t where not t.replaced), `+stored.OnlyFlagSQL("recent")+`
  from walpost.gap where slot = $1 and reason = $2 and `+where, s.slot, reason, at.String())
	if err != nil {
		return nil, noStore(err)
	}
	gaps, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (g Gap, err error) {
		return g, row.Scan(&g.From, &g.To, &g.Reason, &g.PublishedBefore, &g.Tables, &g.Only)
	})
	return gaps, noStore(err)
}

// Forgotten gives those of these gaps of which the database knows nothing, neither open nor
// closed.
func (s *Store) Forgotten(ctx context.Context, gaps []Gap) (list []Gap, err error) {
	err = s.do(ctx, "check for gaps", func(conn *pgx.Conn) error {
		list = nil
		for _, g := range gaps {
			there, err := s.noted(ctx, conn, g.Reason, `from_lsn = $3::pg_lsn`, g.From)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(there, g.Same) {
				list = append(list, g)
			}
		}
		return nil
	})
	return list, err
}

// GivenUp is a gap that an operator has closed.
type GivenUp struct {
	ID     int64     `json:"id"`
	Noted  time.Time `json:"noted_at"`
	By     string    `json:"by"`
	Reason string    `json:"reason"`
}

// GivenUpSince gives the gaps that were given up at a time, or later.
func GivenUpSince(ctx context.Context, db Executor, slot string, since time.Time) ([]GivenUp, error) {
	rows, err := db.Query(ctx, `select id, noted_at, coalesce(closed_by, ''), `+stored.GivenUpReasonSQL("closed_because")+` from walpost.gap
    where slot = $1 and closed_at >= $2 and `+stored.GivenUpSQL("closed_because")+` order by id`, slot, since)
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[GivenUp])
	return list, noStore(err)
}

// asideSQL gives the newest events that wait in quarantine, and the end of these and of the open gaps.
const asideSQL = `
with waiting as (select event_id, commit_lsn from walpost.quarantine where slot = $1 and ` + openStates + ` and commit_lsn >= $2::pg_lsn order by id desc limit 10000)
select array(select event_id from waiting),
       greatest('0/0', (select max(commit_lsn) from waiting),
                (select max(to_lsn) from walpost.gap where slot = $1 and closed_at is null and reason <> 'old_primary' and to_lsn > $2::pg_lsn))::text`

// AsideSince tells of the events from a position on that the slot has passed, and Kafka lacks. ids are those in quarantine. end is behind
// them and behind the open gaps; zero: there are none.
func AsideSince(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN) (ids []string, end pglogrepl.LSN, err error) {
	err = conn.QueryRow(ctx, asideSQL, slot, from.String()).Scan(&ids, &end)
	if errors.Is(noStore(err), ErrNoStore) {
		return nil, 0, nil // the relay could set nothing aside there
	}
	if err != nil {
		return nil, 0, pg.Describe(err)
	}
	if len(ids) > 0 {
		end++ // it was where a commit begins
	}
	return ids, end, nil
}

// Covered says whether the same gap was noted with this end or a later one. It may be closed.
func (s *Store) Covered(ctx context.Context, g Gap) (covered bool, err error) {
	err = s.do(ctx, "check for gaps", func(conn *pgx.Conn) error {
		there, err := s.noted(ctx, conn, g.Reason, `to_lsn >= $3::pg_lsn`, g.To)
		covered = slices.ContainsFunc(there, g.Same)
		return err
	})
	return covered, err
}

// Unpublished gives the gaps that a change of the publication has left at a position, also where they are closed.
func (s *Store) Unpublished(ctx context.Context, at pglogrepl.LSN) (gaps []Gap, err error) {
	err = s.do(ctx, "check for a period without a publication", func(conn *pgx.Conn) error {
		gaps, err = s.noted(ctx, conn, PublicationChanged, `from_lsn <= $3::pg_lsn and to_lsn > $3::pg_lsn`, at)
		return err
	})
	return gaps, err
}

// LeftOut says whether a table had more columns than the rows of transaction xid have. Where the publication has changed
// around them, it may have hidden the others. Columns are numbered as they are
// added, and their entries are also written when they are altered: so one was there if a later one was.
func (s *Store) LeftOut(ctx context.Context, xid, table uint32, columns int) (hidden bool, err error) {
	err = s.do(ctx, "check for unpublished columns", func(conn *pgx.Conn) error {
		return noStore(conn.QueryRow(ctx, `
select count(*) > $3 from pg_attribute where attrelid = $1::bigint::oid and attnum > 0 and not attisdropped and attgenerated = ''
   and attnum <= (select max(attnum) from pg_attribute where attrelid = $1::bigint::oid and age(xmin) > age($2::text::xid))`,
			int64(table), strconv.FormatUint(uint64(xid), 10), columns).Scan(&hidden))
	})
	return hidden, err
}

var requestRefill = `
update walpost.gap set requested_at = now(), problem = '', recent = ` + stored.WithGapFlagsSQL("recent", "$2::text[]") + `
 where slot = $1 and id = any ($3::bigint[]) and closed_at is null and reason <> 'old_primary' and (reason <> 'table_unknown' or to_lsn is not null)`

const requestAutoRefill = `
update walpost.gap set requested_at = now() where slot = $1 and closed_at is null and id = any ($2::bigint[])`

// A request that failed is not tried again by itself: the stream would wait for it.
const refillFailed = `
update walpost.gap set requested_at = null, problem = $2 where slot = $1 and id = any ($3::bigint[]) and closed_at is null and requested_at is not null`

func idsOf(gaps []Gap) []int64 { return column(gaps, func(g *Gap) int64 { return g.ID }) }

// RequestRefill lets the relay publish what is missing in these gaps from the table, now or when it
// starts. It gives the number of those that are open.
func RequestRefill(ctx context.Context, db Executor, slot string, gaps []Gap, wanted Wanted) (int64, error) {
	flags := stored.GapFlags{Asked: true, WantedAll: wanted.All, WantedFrom: wanted.From}
	return run(ctx, db, requestRefill, slot, flags.Entries(), idsOf(gaps))
}

// RequestAutoRefill is RequestRefill for the gaps that need no operator.
func (s *Store) RequestAutoRefill(ctx context.Context) error {
	return s.do(ctx, "request a backfill", func(conn *pgx.Conn) error {
		gaps, err := OpenGaps(ctx, conn, s.slot)
		if err != nil {
			return err
		}
		var ids []int64
		for _, g := range gaps {
			if g.Refillable() {
				ids = append(ids, g.ID)
			}
		}
		_, err = run(ctx, conn, requestAutoRefill, s.slot, ids)
		return err
	})
}

// Refilling notes for the operator who waits how many rows were looked at.
func (s *Store) Refilling(ctx context.Context, rows int64) error {
	return s.do(ctx, "record the backfill's progress", func(conn *pgx.Conn) error {
		_, err := run(ctx, conn, `update walpost.gap set rows_read = $2 where slot = $1 and closed_at is null and requested_at is not null`, s.slot, rows)
		return err
	})
}

// RefillFailed says why these gaps stay open, to the operator who has requested it. Others are still requested.
func (s *Store) RefillFailed(ctx context.Context, gaps []Gap, why string) error {
	return s.do(ctx, "record why the backfill left gaps open", func(conn *pgx.Conn) error {
		_, err := run(ctx, conn, refillFailed, s.slot, storable(conn, why), idsOf(gaps))
		return err
	})
}

// refilled leaves a gap open to which a loss was added since the refill read it. That an operator has
// requested it again says nothing: the refill has chosen its topics before. Likewise a gap stays open
// if its slot was lost again, so that it has no end or ends after the rows that were read.
//
// A gap that was inherited from a dropped slot is closed there too, or it would keep cleanup from its rows for ever.
const refilled = `
with closed as (
update walpost.gap g set closed_at = now(), closed_by = session_user, closed_because = $2, to_lsn = $4::pg_lsn
  from unnest($3::bigint[], $5::integer[]) as read (id, losses)
 where slot = $1 and closed_at is null and requested_at is not null and g.id = read.id
   and (reason <> 'kafka_lost' or jsonb_array_length(coalesce(offsets, '[]')) = read.losses)
   and (reason not in ('slot_missing', 'slot_lost') or coalesce(to_lsn <= $4::pg_lsn, $4::pg_lsn = '0/0'))
returning g.noted_at, g.from_lsn, g.reason)
update walpost.gap g set closed_at = now(), closed_by = session_user, closed_because = 'filled by slot ' || $1
  from closed, walpost.checkpoint c
 where g.slot <> $1 and g.closed_at is null and (g.noted_at, g.from_lsn, g.reason) = (closed.noted_at, closed.from_lsn, closed.reason)
   and c.slot = g.slot and c.publication = ''`

// Refilled closes gaps: what was missing is published. They must have been requested. It fails on another
// server than that of the claim: a restored one can have other rows, and lack what the backfill has quarantined.
func (s *Store) Refilled(ctx context.Context, gaps []Gap, because string) error {
	var end pglogrepl.LSN
	for _, g := range gaps {
		end = max(end, g.To)
	}
	return s.do(ctx, "close the gaps", func(conn *pgx.Conn) error {
		if err := s.onClaimedServer(ctx, conn); err != nil {
			return err
		}
		_, err := run(ctx, conn, refilled, s.slot, because, idsOf(gaps), end.String(), column(gaps, func(g *Gap) int { return g.Losses }))
		return err
	})
}

// NoRows begins the part of Problem that names lost topics to which no row belongs any more.
const NoRows = stored.NoRows

// NeedsReplay says that another refill would publish nothing: the events belong to other topics now.
func (g Gap) NeedsReplay() bool { return stored.GapProblem(g.Problem).HasTopicsWithoutRows() }

// ForeseeGap returns what a backfill needs of the gap that a new slot would get, without noting it. systemID is
// the server's.
func ForeseeGap(ctx context.Context, conn *pgx.Conn, slot, systemID string) (Gap, error) {
	gap := Gap{Slot: slot, Reason: SlotMissing}
	c, err := Read(ctx, conn, slot)
	if err != nil || c == nil {
		return gap, err
	}
	gap.From, gap.PublishedBefore, gap.Offsets = max(c.LSN, c.Began), c.PublishedBefore, c.Older
	if c.SystemID != "" && c.SystemID != systemID && !c.Original {
		gap.Reason, gap.PublishedBefore = AnotherCluster, ""
	}
	err = conn.QueryRow(ctx, `select recent, not `+notFromDump+` from walpost.checkpoint where slot = $1`, slot).Scan(&gap.Recent, &gap.Copied)
	return gap, noStore(err)
}

// offsetOf is how a gap keeps an offset.
type offsetOf struct {
	Partition
	Offset int64
}

func offsetsOf(offsets map[Partition]int64) (list []offsetOf) {
	for p, offset := range offsets {
		list = append(list, offsetOf{p, offset})
	}
	return list
}
