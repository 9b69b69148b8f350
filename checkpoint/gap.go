package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/gapkind"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/shell"
)

// Gap is a range of the WAL from which committed events may be missing in Kafka.
// It is kept until it is closed: by publishing what is missing, or by an operator
// who gives it up with a reason (I9).
type Gap struct {
	ID   int64
	Slot string
	// From is the position up to which everything is published.
	From pglogrepl.LSN
	// To is where the stream goes on; zero while it does not.
	To pglogrepl.LSN
	// Reason is a short stable word, Detail a sentence.
	Reason string
	Detail string
	// Tables are the outbox tables at that time, as far as the checkpoint knew them.
	// NoteGap adds those that are given, each as "oid schema.name".
	Tables []string
	// Entries are the tables as they are kept, with their OIDs, where the gap was read.
	Entries []string
	// Dropped are those of them that do not exist any more: rows of them that waited
	// are nowhere.
	Dropped []string
	// Only says that the gap is of no other tables than those that NoteGap is given.
	Only bool
	// Replaced are names that other tables than the outbox had for a while: what was written to
	// them is not in the outbox. NoteGap takes them among Tables, with the OID 0.
	Replaced []string
	// Younger are names that a table has which is none of Tables, and did not take the name from
	// one of them: others may have had it in between, and are gone.
	Younger []string
	// Others are tables that may have had the name of an outbox table, and that walpost does not read. See namesakesSQL.
	Others []string
	// Recent are transactions whose events were published last before the gap was noted, and rows
	// up to which everything was: see Checkpoint.Recent.
	Recent []string
	// Copied says that the tables came from a dump since.
	Copied bool
	// Wanted is what an operator wants of it: see RequestRefill.
	Wanted Wanted
	// Asked says that an operator has requested a refill, and has time for it.
	Asked bool
	// Deleted is how many rows had been deleted from the tables before it, in the life of the
	// server's statistics that CountedIn names: see DeletedSince. Nil: none was counted.
	Deleted   *int64
	CountedIn string
	// Deletes says that the application, or an operator, has deleted rows before it, or while it was open.
	Deletes bool
	// PartitionsDropped says that partitions are gone that were there before, also by walpost's cleanup.
	PartitionsDropped bool
	// PublishedBefore is a transaction id: what older transactions wrote is not
	// missing. Empty: not known.
	PublishedBefore string
	NotedAt         time.Time

	// Messages says that the events were logical messages: no table has them, and nothing fills the
	// gap. The table does not have this: the reader sets it by OfMessages.
	Messages bool
	// Polled says that the relay polls: then only an operator fills the gap.
	Polled bool
	// Marks are those of the rows that are polled, if they have any. The reader sets them by OfMarks.
	Marks Marks
	// Apart says that an operator decides on each open gap by itself: see apart.
	Apart bool

	// Lengthened says that NoteGap is only to move the end of a gap that is open.
	Lengthened bool

	// Requested says that an operator wants it refilled from the table: the relay does
	// that before it streams. Problem is why it could not.
	Requested bool
	Problem   string
	// Read is how many rows the relay has looked at so far, while it refills.
	Read int64
	// Offsets are older than the gap: what was published of the transactions from
	// PublishedBefore on lies after them. NoteGap takes those of now, where none are given.
	Offsets map[Partition]int64
	// Lost are partitions that have lost what they had, with the offsets at which what they have
	// since begins. NoteGap adds them to those of an open gap, and a successor reads from there.
	Lost map[Partition]int64
	// Losses is how many of these were added up to when the gap was read. A partition can be among them twice.
	Losses int
}

// Wanted says which rows an operator wants to be published for a gap. Zero: those that nothing tells
// of as published.
type Wanted struct {
	From time.Time // when the first one was written
	All  bool
}

// entry is how Recent keeps it.
func (w Wanted) entry() string {
	switch {
	case w.All:
		return wantedEntry + "all"
	case !w.From.IsZero():
		return wantedEntry + w.From.UTC().Format(time.RFC3339Nano)
	}
	return ""
}

const wantedEntry = "wanted:"

// askedEntry is how Recent keeps Asked.
const askedEntry = "asked"

// onlyEntry is how Recent keeps Only.
const onlyEntry = "only"

// takeEntries takes Wanted, Asked and Only out of Recent.
func (g *Gap) takeEntries() (err error) {
	g.Recent = slices.DeleteFunc(g.Recent, func(entry string) bool {
		if entry == onlyEntry {
			g.Only = true
			return true
		}
		if entry == askedEntry {
			g.Asked = true
			return true
		}
		from, is := strings.CutPrefix(entry, wantedEntry)
		if g.Wanted.All = g.Wanted.All || is && from == "all"; is && from != "all" && err == nil {
			g.Wanted.From, err = time.Parse(time.RFC3339Nano, from)
		}
		return is
	})
	return err
}

// HasRange says that From and To tell people where the events are. The positions of a cursor do not, nor do those of two servers.
func (g Gap) HasRange() bool {
	kind := gapkind.Of(g.Reason)
	return !g.Polled && !kind.OtherServer && !kind.FromDump && (g.To == 0 || g.From < g.To)
}

// String says in one sentence what may be missing.
func (g Gap) String() string {
	if unseen := g.Unseen(); unseen != "" {
		g.Detail += "; " + unseen
	}
	if !g.HasRange() {
		return "events may be missing in Kafka: " + g.Detail
	}
	to := "now"
	if g.To > 0 {
		to = g.To.String()
	}
	if g.From == 0 {
		return fmt.Sprintf("events committed before %s may be missing in Kafka: %s", to, g.Detail)
	}
	return fmt.Sprintf("events committed between %s and %s may be missing in Kafka: %s", g.From, to, g.Detail)
}

// Anew is the gap as NoteGap takes it, for a database that does not have it.
func (g Gap) Anew() Gap {
	anew := Gap{From: g.From, To: g.To, Reason: g.Reason, Detail: g.Detail, PublishedBefore: g.PublishedBefore, NotedAt: g.NotedAt, Polled: g.Polled, Marks: g.Marks}
	for _, name := range g.Replaced {
		anew.Tables = append(anew.Tables, "0 "+name)
	}
	if g.Reason == KafkaLost {
		anew.Lost = g.Offsets
	}
	if g.Reason == TableUnknown || g.ofItsTables() { // the others' are in the checkpoint
		anew.Tables, anew.Only = g.Entries, true
	}
	return anew
}

// Hint is what an operator does about it. A command that gives events up names the gap: others may be open.
func (g Gap) Hint() string {
	if g.ID == 0 { // not written yet
		return g.hint()
	}
	const giveUp, fill = " --give-up REASON", `"walpost recover"`
	hint := strings.ReplaceAll(g.hint(), giveUp, fmt.Sprintf("%s --gap %d", giveUp, g.ID))
	hint = strings.ReplaceAll(hint, "walpost recover --from", fmt.Sprintf("walpost recover --gap %d --from", g.ID)) // the others may have older rows
	if g.Apart {
		hint = strings.ReplaceAll(hint, fill, fmt.Sprintf(`"walpost recover --gap %d"`, g.ID))
	}
	return hint
}

// apart says that not all of these gaps may be meant to be filled: a topic or a cluster can be new on purpose, and years of rows would
// be published again.
func apart(gaps []Gap) bool {
	fillable := slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return g.OutOfReach() })
	return len(fillable) > 1 && slices.ContainsFunc(fillable, func(g Gap) bool { return gapkind.Of(g.Reason).WasPublished })
}

func (g Gap) hint() string {
	if g.Reason == OldPrimary {
		return `after a failover, keep applications away from the old primary. Before you rewind it, save what only it has: the business rows, and their events. ` +
			`Write to this server what shall count: walpost publishes these events` + g.asNewRows() + `. Then close the gap: "walpost recover --give-up REASON". ` +
			`But if the old primary is still the right one, as after a promotion for a test, do none of this: take the newer server out of --dsn, and restart the relay`
	}
	if g.Unconfigured() && len(g.Dropped) > 0 {
		return `if it was a copy, nothing is missing; if it was an outbox, let the services write its events again. Then: "walpost recover --give-up REASON"`
	}
	if g.Unconfigured() {
		return "if it is an outbox, name it in the configuration as well (" + shell.Flags("--table", g.Tables) +
			`) and restart walpost; if not: "walpost recover --give-up REASON"`
	}
	if g.Messages {
		const again = `logical messages are in no table, so that walpost cannot publish them again: compare with what the services know, let them write again what is missing, and then close the gap: "walpost recover --give-up REASON"`
		if g.Reason == Upgraded {
			return `nothing is missing if you have stopped the services, "walpost drain" has ended with code 0 after that, and they wrote again only when the new cluster had the slot. ` +
				`Then close the gap: "walpost recover --give-up REASON". If that is not so: ` + again
		}
		return again
	}
	if g.Polled {
		return g.polledHint()
	}
	if g.Problem != "" {
		return "it was tried: " + g.Problem + g.waitHint()
	}
	if g.Reason == AnotherKafka {
		return `if this is not the cluster that you mean, correct kafka.brokers and restart the relay. "walpost recover" publishes from the table what this cluster lacks; --plan shows it first. If it is meant to begin without: "walpost recover --give-up REASON"` + g.waitHint()
	}
	if g.Reason == KafkaLost {
		return `"walpost recover" publishes from the table what these topics lack; consumers may have seen those events before. --plan shows it first. If the topics are meant to begin without: "walpost recover --give-up REASON"` + g.waitHint()
	}
	const fill = `"walpost recover" publishes what is missing from the table; --plan shows it first`
	if g.Reason == SlotMoved {
		return fill + `. If an operator has passed these events over, or deleted them in Kafka, on purpose: "walpost recover --give-up REASON"`
	}
	return fill
}

// Marks are in a column that has the time when a row was published. Without one, a row is published.
type Marks struct{ Table, Column string } // as SQL has them

// OfMarks says of gaps that the rows have marks.
func OfMarks(gaps []Gap, marks Marks) []Gap {
	for i := range gaps {
		gaps[i].Marks = marks
	}
	return gaps
}

// OfMessages says of gaps that the events were logical messages.
func OfMessages(gaps []Gap) []Gap {
	for i := range gaps {
		gaps[i].Messages = true
	}
	return gaps
}

// FromDump says that the tables are not those of the time when the gap began, and have other OIDs.
func (g Gap) FromDump() bool { return g.Copied || gapkind.Of(g.Reason).FromDump }

// Unconfigured says that rows of a table are skipped, because it is not configured.
// The gap has no end as long as that is so.
func (g *Gap) Unconfigured() bool { return g.Reason == TableUnknown && g.To == 0 }

// OutOfReach says that the events are in no table that the relay reads. So it cannot fill the gap.
func (g Gap) OutOfReach() bool { return g.Unconfigured() || gapkind.Of(g.Reason).OtherServer }

// The reasons of gaps.
const (
	SlotMissing        = "slot_missing"        // dropped, or not on the server that was promoted or restored
	SlotLost           = "slot_lost"           // invalidated by the server
	SlotMoved          = "slot_moved"          // created again, or advanced, by something else than walpost
	PublicationChanged = "publication_changed" // rows were left out of the stream for a while
	AnotherCluster     = "another_cluster"     // copied by a dump
	AnotherKafka       = "another_kafka"       // published to a Kafka cluster that is not the one of now
	KafkaLost          = "kafka_lost"          // Kafka does not have any more what it had acknowledged
	Upgraded           = "upgraded"            // by pg_upgrade
	TableUnknown       = "table_unknown"       // published, like an outbox, and not configured
	Released           = "released"            // the slot was let go before it was lost
	OldPrimary         = "old_primary"         // committed on a primary of an older timeline, and not on this server
	CheckpointMissing  = "checkpoint_missing"  // walpost's tables were dropped, and what was in quarantine with them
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

// entryOfGap is how a gap keeps the table t of a checkpoint, and concernsGap says whether it does. See noteGap.
const (
	entryOfGap  = `case when ` + notFromDump + ` then t else '00 ' || regexp_replace(t, '^[0-9]+ ', '') end`
	concernsGap = `(not ` + notFromDump + ` or exists (select from pg_class where pg_class.oid::bigint = split_part(t, ' ', 1)::bigint)
       or nullif(publication, '')::jsonb -> 'Tables' @> jsonb_build_array(jsonb_build_object('OID', split_part(t, ' ', 1)::bigint)))`
)

// noteGap keeps one row for a gap that is found again and again: from the same
// position, for the same reason, as long as it is open. It has the outbox tables that
// exist, and those that were published when the relay last looked; for what Kafka has lost, all that there ever were. After a dump all tables have
// other OIDs: they are kept with the OID 00. A table that is not configured is noted once: an
// operator may have said that it is no outbox. A gap that is of its tables alone is not the same as
// one of other tables, or of all. See Gap.Same.
//
// A gap of a slot that is gone has no end, whatever end it had before: the next slot gives it one.
//
// What the checkpoint does not know as published belongs to the rows of a gap, also where the
// stream will bring it: older events of an aggregate are published before those of the gap.
var noteGap = `
with known as (
  update walpost.gap set to_lsn = coalesce(nullif($3::pg_lsn, '0/0'), case when reason not in ('slot_missing', 'slot_lost') then to_lsn end), detail = $5,
         problem = case when reason = 'another_kafka' and detail <> $5 then '' else problem end,
         tables = tables || array(select t from unnest($8::text[]) t where t like '0 %' and t <> all (tables))
   where slot = $1 and closed_at is null and from_lsn = $2::pg_lsn and reason = $4
     and (reason <> 'publication_changed' or (published_before is null) = ($6 = '') and
          ($7 or $10 = ('` + onlyEntry + `' = any (recent)) and ($6 <> '' and not $10 or tables @> $8::text[])))
  returning id),
evidence as (
  select e.recent, e.deleted, e.counted_in, deletes, dropped,
         case when ` + notFromDump + ` or e.parts is null then e.parts else (select coalesce(jsonb_agg(p - 'OID' - 'File'), '[]') from jsonb_array_elements(e.parts) p) end as parts
    from walpost.checkpoint, lateral (` + evidenceOf + `) e where slot = $1)
insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, published_before, recent, deleted, counted_in, deletes, parts, dropped, tables, offsets)
select $1, $2::pg_lsn, nullif($3::pg_lsn, '0/0'), $4, $5,
       case when $6 <> '' then least(nullif($6, '')::xid8, (select published_before from walpost.checkpoint where slot = $1 and ` + notFromDump + ` and age(xmin) <= age(published_before::xid))) end,
       coalesce(e.recent, '{}') || case when $10 and $4 = 'publication_changed' then '{` + onlyEntry + `}' else '{}' end::text[], e.deleted,
       coalesce(e.counted_in, ''), coalesce(e.deletes, false),
       case when $10 then ` + partitionsOf("select split_part(t, ' ', 1)::oid from unnest($8::text[]) t") + ` else e.parts end,
       coalesce(e.dropped, false),
       $8::text[] || array(select ` + entryOfGap + ` from walpost.checkpoint, unnest(checkpoint.tables) t
              where slot = $1 and not $10 and t <> all ($8::text[]) and ($4 in ('kafka_lost', 'another_kafka') or ` + concernsGap + `)),
       coalesce(nullif($9, '')::jsonb, (select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(older_offset, log_offset))) from walpost.checkpoint_offset where slot = $1 and $4 <> 'kafka_lost'))
  from (select) one left join evidence e on true
 where not $7 and not exists (select from known)
   and not exists (select from walpost.gap, unnest(tables) t, unnest($8::text[]) given
                    where slot = $1 and reason = $4 and reason = 'table_unknown' and regexp_replace(t, '^[0-9]+ ', '') = regexp_replace(given, '^[0-9]+ ', ''))`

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

// youngerSQL compares when a table was made, or renamed, with the end of its predecessor's name: a
// row type is rewritten with the name, and system columns are written once.
const youngerSQL = `
       array(select distinct was.name from unnest(tables) t, lateral (select split_part(t, ' ', 1) as oid, regexp_replace(t, '^[0-9]+ ', '') as name) was
               join pg_namespace n on n.nspname = (parse_ident(was.name))[1] join pg_class c on c.relnamespace = n.oid and c.relname = (parse_ident(was.name))[2]
               join pg_type y on y.oid = c.reltype join pg_attribute a on a.attrelid = c.oid and a.attnum = -1
              where t ~ '^[1-9][0-9]* ' and reason not in ('publication_changed', 'table_unknown')
                and not exists (select from unnest(tables) known where split_part(known, ' ', 1) = c.oid::text)
                and not exists (select from unnest(tables) other join pg_class o on o.oid::text = split_part(other, ' ', 1) join pg_type oy on oy.oid = o.reltype
                                 where regexp_replace(other, '^[0-9]+ ', '') = was.name and oy.xmin in (y.xmin, a.xmin)))`

// openGaps also gives the partitions that were first written since: all that is in them
// from then on may come from the table again.
var openGaps = `
select id, slot, from_lsn::text, coalesce(to_lsn, '0/0')::text, reason, detail, coalesce(published_before::text, ''), noted_at,
       requested_at is not null, problem, coalesce((to_jsonb(g) ->> 'rows_read')::bigint, 0), (to_jsonb(g) ->> 'deleted')::bigint,
       coalesce(to_jsonb(g) ->> 'counted_in', ''), coalesce((to_jsonb(g) ->> 'deletes')::boolean, true), coalesce((to_jsonb(g) ->> 'dropped')::boolean, true), recent,
       coalesce(offsets, '[]') || coalesce((
         select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(first_offset, older_offset, log_offset)))
           from walpost.checkpoint_offset o
          where o.slot = g.slot and g.reason <> 'kafka_lost' and not coalesce(g.offsets, '[]') @> jsonb_build_array(jsonb_build_object('Topic', topic, 'Number', partition))), '[]'),
       reason <> 'table_unknown' and exists (select from unnest(tables) t where t like '00 %'), tables,
       array(select regexp_replace(t, '^[0-9]+ ', '') from unnest(tables) t where t not like '0 %'),
       array(select substr(t, 3) from unnest(tables) t where t like '0 %'),
       array(select regexp_replace(t, '^[0-9]+ ', '') from unnest(tables) t
              where t ~ '^[1-9][0-9]* ' and not exists (select from pg_class where oid::text = split_part(t, ' ', 1))),` + youngerSQL + `,` + namesakesSQL + `
  from walpost.gap g where slot = $1 and closed_at is null order by id`

const requestRefill = `
update walpost.gap set requested_at = now(), problem = '',
       recent = array(select r from unnest(recent) r where r <> '` + askedEntry + `' and ($2::text = '' or r not like '` + wantedEntry + `%'))
                || '` + askedEntry + `'::text || array_remove(array[$2::text], '')
 where slot = $1 and id = any ($3::bigint[]) and closed_at is null and reason <> 'old_primary' and (reason <> 'table_unknown' or to_lsn is not null)`

const requestAutoRefill = `
update walpost.gap set requested_at = now() where slot = $1 and closed_at is null and id = any ($2::bigint[])`

// A request that failed is not tried again by itself: the stream would wait for it.
const refillFailed = `
update walpost.gap set requested_at = null, problem = $2 where slot = $1 and id = any ($3::bigint[]) and closed_at is null and requested_at is not null`

const closeGap = `
update walpost.gap set closed_at = now(), closed_by = session_user, closed_because = $3
 where slot = $1 and id = $2 and closed_at is null`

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

// Executor is a connection or a transaction.
type Executor interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// Gaps are those that are open.
func (s *Store) Gaps(ctx context.Context) (gaps []Gap, err error) {
	err = s.do(ctx, "read the gaps", func(conn *pgx.Conn) error {
		gaps, err = OpenGaps(ctx, conn, s.slot)
		return err
	})
	return gaps, err
}

func idsOf(gaps []Gap) []int64 { return column(gaps, func(g *Gap) int64 { return g.ID }) }

// Refillable says whether the gap needs no operator: it is known which rows may be
// missing, and that no operator meant to pass them over, as one does who advances a slot.
//
// The other gaps wait for "walpost recover". With another_kafka and kafka_lost, the cluster or topic may be
// new on purpose, and nobody may want years of rows again. With another_cluster, checkpoint_missing and
// a table that is new in the configuration, nothing shows which rows are old, so all are read. The events
// of old_primary are on another server, and can only be given up.
func (g *Gap) Refillable() bool {
	rowsKnown := g.To > 0 && g.PublishedBefore != ""
	return gapkind.Of(g.Reason).Automatic && rowsKnown && !g.Requested && g.Problem == ""
}

// RequestAutoRefill is RequestRefill for the gaps that need no operator.
func (s *Store) RequestAutoRefill(ctx context.Context) error {
	return s.do(ctx, "request a refill", func(conn *pgx.Conn) error {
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
	return s.do(ctx, "note how far the refill is", func(conn *pgx.Conn) error {
		_, err := run(ctx, conn, `update walpost.gap set rows_read = $2 where slot = $1 and closed_at is null and requested_at is not null`, s.slot, rows)
		return err
	})
}

// RefillFailed says why these gaps stay open, to the operator who has requested it. Others are still requested.
func (s *Store) RefillFailed(ctx context.Context, gaps []Gap, why string) error {
	return s.do(ctx, "note why the gaps are not refilled", func(conn *pgx.Conn) error {
		_, err := run(ctx, conn, refillFailed, s.slot, storable(conn, why), idsOf(gaps))
		return err
	})
}

// run executes a statement and gives the number of its rows.
func run(ctx context.Context, db Executor, sql string, args ...any) (n int64, err error) {
	err = numbered(ctx, db, func() error {
		rows, err := db.Query(ctx, sql, args...)
		if err != nil {
			return err
		}
		rows.Close()
		n = rows.CommandTag().RowsAffected()
		return rows.Err()
	})
	return n, noStore(err)
}

// runIfUsable is run for a statement that may be left out: where the tables are of an older release, or the role lacks the right.
func runIfUsable(ctx context.Context, conn *pgx.Conn, sql string, args ...any) error {
	err := optional(ctx, conn, func() error {
		_, err := run(ctx, conn, sql, args...)
		return err
	})
	if errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}

// NoteGap is the method of that name, on a connection of the caller.
func NoteGap(ctx context.Context, db Executor, slot string, g Gap) error {
	var known []byte // offsets that are older than those of now
	if g.ID == 0 && len(g.Offsets) > 0 {
		var err error
		if known, err = json.Marshal(offsetsOf(g.Offsets)); err != nil {
			return err
		}
	}
	_, err := run(ctx, db, noteGap, slot, g.From.String(), g.To.String(), g.Reason, g.Detail, g.PublishedBefore, g.Lengthened, append([]string{}, g.Tables...), string(known), g.Only || g.Reason == TableUnknown)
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

// RequestRefill lets the relay publish what is missing in these gaps from the table, now or when it
// starts. It gives the number of those that are open.
func RequestRefill(ctx context.Context, db Executor, slot string, gaps []Gap, wanted Wanted) (int64, error) {
	return run(ctx, db, requestRefill, slot, wanted.entry(), idsOf(gaps))
}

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
		if err = g.takeEntries(); err != nil {
			return g, err
		}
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

// backfilled matches how a backfill begins closed_because and problem, which is a stored format. An operator's
// reason cannot match: it follows "given up: ".
const backfilled = `'^[0-9]+ events are published from the table'`

// filled says of a gap that it is closed, and that the relay has published what was missing.
const filled = `coalesce(g.closed_because ~ ` + backfilled + `, false)`

// FilledGaps reads that. It knows the gaps by what the relay writes when it has published.
func FilledGaps(ctx context.Context, db Executor, slot string) ([]Filled, error) {
	rows, err := db.Query(ctx, `select noted_at, coalesce(requested_at, noted_at), coalesce(closed_at, now()) from walpost.gap
    where slot = $1 and (closed_because ~ `+backfilled+` or problem ~ `+backfilled+`) order by id`, slot)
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

// OfAnyAge says that rows of any age may never have been published, as where a table is new in the configuration.
// The gap is of its tables alone. One that names none is of all tables.
func (g Gap) OfAnyAge() bool {
	return g.PublishedBefore == "" && (g.Reason == PublicationChanged || g.Reason == TableUnknown) && len(g.Tables)+len(g.Dropped) > 0
}

// MissingOf says from which transaction on rows of a table may be missing; empty: all. It is false when there is no
// gap of that table.
func MissingOf(gaps []Gap, table string) (xid string, some bool) {
	gaps = slices.DeleteFunc(slices.Clone(gaps), func(g Gap) bool { return g.OfAnyAge() && !slices.Contains(g.Tables, table) })
	return OldestOf(gaps), len(gaps) > 0
}

// OldestOf is the oldest transaction whose rows may be missing; empty when it is not
// known of one of the gaps.
func OldestOf(gaps []Gap) (xid string) {
	for i, g := range gaps {
		// Without leading zeros the longer number is the larger one.
		if i == 0 || cmp.Or(cmp.Compare(len(g.PublishedBefore), len(xid)), cmp.Compare(g.PublishedBefore, xid)) < 0 {
			xid = g.PublishedBefore
		}
	}
	return xid
}

// CloseGap gives a gap up, or says that it is refilled. It is false when there is no
// open gap of that number.
func CloseGap(ctx context.Context, db Executor, slot string, id int64, because string) (closed bool, err error) {
	n, err := run(ctx, db, closeGap, slot, id, because)
	return n > 0, err
}

// Read is the checkpoint of a slot, on a connection of the caller; nil: there is none.
func Read(ctx context.Context, conn *pgx.Conn, slot string) (*Checkpoint, error) {
	c, err := (&Store{slot: slot}).load(ctx, conn)
	return c, noStore(err)
}

// noStore recognises that the tables cannot be used.
func noStore(err error) error {
	if err == nil || errors.Is(err, ErrNoStore) {
		return err
	}
	switch pg.SQLState(err) {
	case pgerrcode.UndefinedTable, pgerrcode.InvalidSchemaName, pgerrcode.InsufficientPrivilege, pgerrcode.UndefinedColumn, pgerrcode.ReadOnlySQLTransaction:
		return fmt.Errorf("%w: %w", ErrNoStore, pg.Describe(err))
	}
	return err
}
