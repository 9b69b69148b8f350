package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Partition of a topic.
type Partition struct {
	Topic  string
	Number int32
}

// Producer is a Kafka producer id with its epoch.
type Producer struct {
	ID    int64
	Epoch int16
}

// Checkpoint is what a relay leaves behind for its successor: where in which
// history it was, and for every partition that it may have written an offset
// below which everything belongs under LSN. A partition without an offset was
// never written.
type Checkpoint struct {
	SystemID     string
	Timeline     int32
	LSN          pglogrepl.LSN // the low-water mark
	KafkaCluster string        // offsets mean nothing in another cluster
	Offsets      map[Partition]int64
	// Foreign are partitions without events of this slot, which Save forgets. They are none of Offsets.
	Foreign []Partition
	// Older are offsets after which everything lies that transactions from PublishedBefore on
	// wrote. Load adds them.
	Older     map[Partition]int64
	Producers []Producer // producers that may have written after the offsets; empty: not known

	// Publication is what the catalogue said of the publication and its outbox
	// tables when the relay last looked, in a form that changes with every change.
	Publication string
	// Tables are those that are or were outbox tables of the slot, each written as
	// "oid schema.name", with the name that was configured. A table that was renamed
	// or replaced is found in the WAL by its OID. The whole list is saved each time;
	// nil leaves what is stored.
	Tables []string
	// Ahead is how far beyond LSN the slot may have been confirmed, until the next save.
	// It is zero when the relay has come to its end, and confirms nothing any more. Nil:
	// not known, as an older release has left it.
	Ahead *int64

	// Recent are transactions whose events were published last, as "xid schema.table".
	// Nil leaves what is stored. KeepDeleted adds the rows that Deletions.Newest names.
	Recent []string

	// What Load adds.

	// Unpublished is how old the oldest event may be that is not published, by the server's clock. Nil
	// leaves what is stored.
	Unpublished *time.Duration

	// TopicIDs are the ids that topics with records had in KafkaCluster, by their names; see KeepTopicIDs.
	TopicIDs map[string]string
	// SavedAt is when the position was saved; zero for one that an older release left.
	SavedAt time.Time
	// Owner is the instance that has claimed it last.
	Owner string
	// PublishedBefore is a transaction id: what older transactions wrote is
	// published, or was there before the slot. Empty: not known.
	PublishedBefore string
	// Began is where a slot begins from which nothing was published yet; zero: not known.
	Began pglogrepl.LSN
	// WentBack says that the database lacks what this process has written to it.
	WentBack bool
	// Epoch counts the claims; zero: no relay has used the slot.
	Epoch int64
	// Gaps are those that are open.
	Gaps []Gap
	// Original says that a relay has written it in this very database, which may have been
	// upgraded or copied as files since. Else it came from a dump, or is not known.
	Original bool
	// DatabaseID is a random name, which all slots of the database and its copies have; empty:
	// an older release made the slot.
	DatabaseID string
	// Installation is empty, but in a copy of a database that is told to be one.
	Installation string
	// InDoubt says why no relay may start before an operator has told whether this
	// database is a copy; empty: it may.
	InDoubt string
	// Role is whose rights the relay had that saved it.
	Role string
	// InVain is what the last relay has waited for in vain: see Store.WaitedInVain.
	InVain []string
	// CompareTo is set while it is not known which events only Kafka has: see Store.CompareTo.
	CompareTo pglogrepl.LSN
	// Advanced is set while it is not known whether an operator, or another tool, has advanced the slot: see Store.NoteAdvanced.
	Advanced *Gap
}

// ErrNoStore says that the checkpoint tables cannot be used: they do not exist,
// are those of an older release, or the role has no right on them. The relay
// works without.
var ErrNoStore = errors.New("no checkpoint table")

// ErrTakenOver says that another relay has claimed the checkpoint since: nothing
// was written.
var ErrTakenOver = errors.New("the checkpoint belongs to another relay")

// ErrGone says that the checkpoint, which this Store has claimed, is not there any more, as after
// an operator has dropped walpost's tables and run init: nothing was written. No other relay has
// claimed it.
var ErrGone = errors.New("the checkpoint was deleted, or its tables were recreated")

// loadHeader also reads tables of an older release, which have no producers.
const loadHeader = `
select system_identifier, timeline, lsn::text, kafka_cluster,
       array(select jsonb_array_elements_text(to_jsonb(c) -> 'producers'))
  from walpost.checkpoint c where slot = $1`

// loadHistory is what the tables of an older release do not have. Transaction ids go on
// after pg_upgrade, and not in a database that came from a dump: there the row itself is
// older than what it says; the two ids are close to each other, so that this holds also when their
// ages have become negative. What is said of the slot counts for one claim: an older
// release that has claimed the checkpoint since says nothing of it.
const loadHistory = `
select publication, tables, saved_at, owner, epoch,
       case when to_jsonb(c) ->> 'ahead_epoch' = epoch::text then (to_jsonb(c) ->> 'ahead')::bigint end,
       case when age(c.xmin) <= age(published_before::xid) then published_before::text else '' end,
       coalesce(case when lsn = '0/0' then next_lsn end, '0/0')::text,
       exists (select from walpost.gap g where g.slot = c.slot and closed_at is null),
       coalesce(to_jsonb(c) ->> 'installation', ''), coalesce(to_jsonb(c) ->> 'in_doubt', ''), coalesce(to_jsonb(c) ->> 'compare_to', '0/0'),
       coalesce((to_jsonb(c) ->> 'written_by')::xid8::xid = c.xmin, false),
       coalesce(to_jsonb(c) ->> 'role', ''), array(select jsonb_array_elements_text(to_jsonb(c) -> 'in_vain')), coalesce(to_jsonb(c) ->> 'database_id', ''),
       greatest(extract(epoch from now() - updated_at), 0)::float8,
       ` + advancedOf + `
  from walpost.checkpoint c where slot = $1`

const loadOffsets = `
select topic, partition, log_offset, coalesce((to_jsonb(o) ->> 'older_offset')::bigint, log_offset), coalesce(to_jsonb(o) ->> 'topic_id', '')
  from walpost.checkpoint_offset o where slot = $1`

// claim waits for a save that is under way, and every save that comes later finds
// another epoch than its own. What Begin leaves may name no history, and no Kafka cluster.
// Unless $7 is set, it returns no row if withoutPositions or withoutAdvanced has to run first.
const claim = `
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, owner, epoch, ahead, ahead_epoch)
values ($1, $2, $3, '0/0', $4, $5, 1, $6, 1)
on conflict (slot) do update set owner = excluded.owner, epoch = checkpoint.epoch + 1,
  system_identifier = coalesce(nullif(checkpoint.system_identifier, ''), excluded.system_identifier),
  timeline = coalesce(nullif(checkpoint.timeline, 0), excluded.timeline),
  kafka_cluster = coalesce(nullif(checkpoint.kafka_cluster, ''), excluded.kafka_cluster),
  ahead = excluded.ahead, ahead_epoch = checkpoint.epoch + 1,
  ` + setWrittenBy + `
 where $7::boolean or not exists (select from walpost.checkpoint where slot = $1
   and (` + ofAnotherDatabase + ` or to_jsonb(checkpoint) ->> 'advanced' is not null))
returning epoch, lsn = '0/0' and to_jsonb(checkpoint) ->> 'published_before' is null, ` + pg.ServerSQL

// walFile begins with the timeline of the server that is written to. Some managed services refuse the function.
const walFile = `pg_walfile_name(pg_current_wal_insert_lsn())`

const probeWALFile = "select case when not pg_is_in_recovery() then " + walFile + " end"

// refusesWALFile says that the server is such a one.
func refusesWALFile(ctx context.Context, conn *pgx.Conn) bool {
	answers, err := pg.Answers(ctx, conn, probeWALFile)
	return err == nil && !answers
}

// permitted is a statement that the server takes: where it refuses walFile, that is null.
func permitted(sql string, refuses bool) string {
	if refuses {
		return strings.ReplaceAll(sql, walFile, "null::text")
	}
	return sql
}

// statement is permitted for this Store. A cursor has no positions of the WAL, and a server that can only be polled may refuse to
// tell where that ends, as Aurora does without logical replication.
func (s *Store) statement(sql string) string {
	sql = permitted(sql, s.noWALFile)
	if s.polls {
		return strings.ReplaceAll(sql, "pg_current_wal_insert_lsn()", "'"+noPosition+"'::pg_lsn")
	}
	return sql
}

// sameWAL is an SQL condition: the server that is written to is on the timeline of the mark. Where it does not tell its
// timeline, it is taken for that.
func sameWAL(timeline string) string {
	return `coalesce(('x' || left(` + walFile + `, 8))::bit(32)::integer = ` + timeline + `, true)`
}

// reached says that the mark has reached next_lsn. A relay may still read from a
// standby of the old primary, and write to the new one: what was committed there is not published then.
// A slot that took the place of a cursor has no position in next_lsn at first, but noPosition. It counts as null.
var reached = `(nullif(next_lsn, '` + noPosition + `') <= @lsn::pg_lsn and ` + sameWAL("@timeline") + `)`

// save is one statement, so that a relay that is frozen in the middle of it
// holds no lock that its successor would wait for. Where the epoch is not ours
// any more, also when the statement had to wait to see that, mine is empty and
// nothing is written.
//
// next_before and next_lsn are a pair: every transaction older than next_before had
// ended when next_lsn was the end of the WAL. Once the low-water mark has reached
// next_lsn, what those transactions wrote is published, and a new pair is taken. So
// the rows that may be missing after a gap can be found in the table.
//
// What was committed before updated_at is published.
var save = `
with mine as (
  update walpost.checkpoint set system_identifier = @system_id, timeline = @timeline, kafka_cluster = @kafka_cluster, updated_at = coalesce(now() - make_interval(secs => @unpublished::float8), updated_at), saved_at = now(),
    lsn = case when @fresh::boolean then @lsn::pg_lsn else greatest(lsn, @lsn::pg_lsn) end,
    role = session_user, producers = @producers, ahead = @ahead, ahead_epoch = epoch, written_by = pg_current_xact_id(),
    -- With many tables these two are stored out of line, and keeping the old value writes no WAL for them.
    publication = case when publication = @publication then publication else @publication end, tables = case when tables <> @tables::text[] then @tables::text[] else tables end,
    recent = ` + mergedRecent + `,
    published_before = case when @fresh::boolean then null when ` + reached + ` then next_before else published_before end,
    next_before = case when @fresh::boolean or coalesce(` + reached + `, true) then pg_snapshot_xmin(pg_current_snapshot()) else next_before end,
    next_lsn = case when @fresh::boolean or coalesce(` + reached + `, true) then pg_current_wal_insert_lsn() else next_lsn end
   where slot = @slot and epoch = @epoch
  returning slot, ` + shiftDue + ` as shift_due),
given as (select * from unnest(@topics::text[], @partitions::integer[], @offsets::bigint[]) as g (topic, partition, log_offset)),
forgotten as (
  delete from walpost.checkpoint_offset o using mine
   where o.slot = mine.slot
     and (@fresh::boolean and not exists (select from given g where g.topic = o.topic and g.partition = o.partition)
       or (o.topic, o.partition) in (select * from unnest(@foreign_topics::text[], @foreign_partitions::integer[])))),
kept as (
  insert into walpost.checkpoint_offset (slot, topic, partition, log_offset, older_offset, newer_offset, first_offset)
  select mine.slot, g.topic, g.partition, g.log_offset, g.log_offset, g.log_offset, g.log_offset from mine, given g
  on conflict (slot, topic, partition) do update set log_offset = excluded.log_offset
   where @fresh::boolean or checkpoint_offset.log_offset < excluded.log_offset)
select count(*), coalesce(bool_or(shift_due), false) from mine`

// mergedRecent is the new value of recent. The given transactions replace those of their tables. Those of other tables
// stay, unless they are of another history. The rows always stay.
var mergedRecent = `@recent::text[] || array(
  select kept.entry from ` + stored.RecentSQL("recent") + ` kept
   where kept.is_row or not @fresh::boolean and ` + notFromDump + `
     and kept.xid_table not in (select newer.xid_table from ` + stored.RecentSQL("@recent::text[]") + ` newer))`

// shift keeps offsets of before, for a gap: after older_offset lies everything that
// was written by transactions from published_before on, also by those that ended long
// after it. An offset was saved before the transaction newer_before began, and becomes
// the older one when everything before that is published. It is done now and then,
// because it writes every row.
const shift = `
with due as (
  update walpost.checkpoint set newer_before = pg_snapshot_xmax(pg_current_snapshot()), shifted_at = now(), written_by = pg_current_xact_id()
   where slot = $1 and epoch = $2 and ` + shiftDue + `
  returning slot)
update walpost.checkpoint_offset o set older_offset = newer_offset, newer_offset = log_offset
  from due where o.slot = due.slot`

const shiftDue = `(newer_before is null or newer_before <= published_before) and (shifted_at is null or shifted_at < now() - interval '1 minute')`

// prepare undoes what a role or a database may have set. A checkpoint waits for no standby:
// the server may take the relay for one, and then both would wait for each other. An older
// checkpoint on a standby costs some reading. A statement that waits for the lock of another
// session ends soon, and is tried again: other goroutines wait for the connection, and some of
// them only read. Refused events are often large, and hold memory until they are stored: where
// the server has lz4, it compresses them in a seventh of the time.
const prepare = `set synchronous_commit = local; set lock_timeout = '2s';
select set_config(name, 'lz4', false) from pg_settings where name = 'default_toast_compression' and 'lz4' = any(enumvals)`

// syncCommit turns synchronous_commit on, unless the server takes the relay for a synchronous standby:
// the commit would wait until the slot has passed the event that it sets aside. Without
// pg_read_all_stats a role does not see that. Then the relay may be one where the setting has a *.
const syncCommit = `
select set_config('synchronous_commit', case when exists (
  select from pg_replication_slots s left join pg_stat_replication r on s.active_pid = r.pid
   where s.slot_name = $1 and s.active and coalesce(r.sync_state in ('sync', 'quorum'), current_setting('synchronous_standby_names') like '%*%')) then 'local' else 'on' end, false)`

// syncPatience bounds the wait for a standby, which may end while a commit waits for it. The row is there
// then, and the next attempt looks again who the standbys are.
const syncPatience = time.Minute

// withSyncCommit calls f with synchronous_commit on: what f writes is then on a synchronous
// standby, too.
func (s *Store) withSyncCommit(ctx context.Context, conn *pgx.Conn, f func(context.Context) error) error {
	if conn.PgConn().TxStatus() == 'T' { // of pg.InTransaction, which is everywhere
		return f(ctx)
	}
	ctx, cancel := context.WithTimeout(pg.OnWait(ctx, s.heldBack), syncPatience)
	defer cancel()
	if err := pg.InquireRow(ctx, conn, syncCommit, s.slot).Scan(nil); err != nil {
		return err
	}
	if err := f(ctx); err != nil {
		return err
	}
	s.held.Store(nil)
	_, err := conn.Exec(ctx, "set synchronous_commit = local")
	return err
}

const ownerSQL = `select owner, epoch from walpost.checkpoint where slot = $1`

// Store keeps the checkpoint of one slot in the database that the slot belongs
// to: it is backed up, restored and crashes together with the WAL that it speaks
// of. It opens its connection when it is needed. Methods are safe for concurrent
// use and wait for each other.
type Store struct {
	config      atomic.Pointer[pgx.ConnConfig]
	slot        string
	application string
	polls       bool // see FollowCursor
	held        atomic.Pointer[held]
	ofStandby   atomic.Bool // see ReadsStandby

	mu        sync.Mutex
	conn      *pgx.Conn
	at        *pgx.ConnConfig // what conn was made with
	epoch     int64           // 0: nothing is claimed; see also lostClaim
	owner     string          // of that claim
	claimedOn string          // the server that took it, as pg.ServerSQL names it
	noWALFile bool            // see refusesWALFile
	server    string          // see Stay; empty: any
	// The last that was written to the quarantine since then. A database that does not have
	// it was restored.
	kept      string // digest
	published int64
	keptOn    *pgx.Conn // the connection that wrote kept, or on which Save has checked it
	wentBack  bool      // see checkWritten
	keptAgain []int64   // events of the newest release that were refused once more

	references references
}

// NewStore makes a store; it connects to nothing yet.
func NewStore(config *pgx.ConnConfig, slot, application string) *Store {
	s := &Store{slot: slot, application: application}
	s.Move(config)
	return s
}

// Move makes the next call use the server that config leads to.
func (s *Store) Move(config *pgx.ConnConfig) { s.config.Store(config) }

// Load reads the checkpoint. It is nil when there is none yet.
func (s *Store) Load(ctx context.Context) (c *Checkpoint, err error) {
	err = s.do(ctx, "load checkpoint", func(conn *pgx.Conn) error {
		if c, err = s.load(ctx, conn); err != nil || c == nil {
			return err
		}
		err = s.checkWritten(ctx, conn)
		c.WentBack = s.wentBack
		return err
	})
	return c, err
}

// Claim takes the checkpoint over and reads it: from here on, a relay that has claimed it
// before cannot save it. of names the history and the Kafka cluster of a checkpoint that
// does not exist yet. owner is the name of this relay, for people to see. Ahead of of holds
// from now on: the slot may move again.
func (s *Store) Claim(ctx context.Context, of Checkpoint, owner string) (c *Checkpoint, err error) {
	err = s.do(ctx, "claim checkpoint", func(conn *pgx.Conn) error {
		if err := failpoint.Fail("checkpoint.before-claim"); err != nil {
			return err
		}
		if err := s.stays(ctx, conn); err != nil {
			return err
		}
		var unused bool
		take := func(cleaned bool) error {
			return conn.QueryRow(ctx, claim, s.slot, of.SystemID, of.Timeline, of.KafkaCluster, owner, of.Ahead, cleaned).Scan(&s.epoch, &unused, &s.claimedOn)
		}
		err := take(false)
		if errors.Is(err, pgx.ErrNoRows) {
			if err = runIfUsable(ctx, conn, s.statement(withoutPositions), s.slot, of.SystemID); err == nil {
				err = runIfUsable(ctx, conn, withoutAdvanced, s.slot)
			}
			if err == nil {
				err = take(true)
			}
		}
		if err != nil {
			return err
		}
		s.owner = owner
		if err := failpoint.Fail("checkpoint.after-claim"); err != nil {
			return err
		}
		s.kept, s.published, s.wentBack = "", 0, false
		if unused {
			if err := s.beginCounting(ctx, conn); err != nil {
				return err
			}
		}
		// In a snapshot of its own, after the claim: it must see what was saved
		// while the claim waited.
		c, err = s.load(ctx, conn)
		return err
	})
	return c, err
}

// optional runs f, whose error may be tolerated: a transaction that conn is in goes on after it.
func optional(ctx context.Context, conn *pgx.Conn, f func() error) error {
	return pg.Savepoint(ctx, conn, f)
}

func (s *Store) load(ctx context.Context, conn *pgx.Conn) (*Checkpoint, error) {
	c := &Checkpoint{Offsets: map[Partition]int64{}, Older: map[Partition]int64{}}
	var lsn string
	var producers []string
	var saved *time.Time
	var gaps bool
	var unpublished *float64
	var advanced *string
	began, compareTo := "0/0", "0/0"
	read := func(history bool) error {
		var b pg.Batch
		b.Add(loadHeader, []any{s.slot}, []any{&c.SystemID, &c.Timeline, &lsn, &c.KafkaCluster, &producers}, nil)
		if history {
			b.Add(loadHistory, []any{s.slot}, []any{
				&c.Publication, &c.Tables, &saved, &c.Owner, &c.Epoch, &c.Ahead, &c.PublishedBefore, &began, &gaps,
				&c.Installation, &c.InDoubt, &compareTo, &c.Original, &c.Role, &c.InVain, &c.DatabaseID, &unpublished, &advanced,
			}, nil)
		}
		c.addOffsetsQuery(&b, s.slot)
		return b.Run(ctx, conn)
	}
	err := optional(ctx, conn, func() error { return read(true) })
	switch {
	case pg.SQLState(err) == pgerrcode.UndefinedColumn:
		// Only the tables of an older release lack a column. Without the right to read the gaps, a checkpoint without
		// history would look like that of an older release, and no gap would be noticed.
		err = read(false)
	case lsn == "" && errors.Is(noStore(err), ErrNoStore) && errors.Is(conn.QueryRow(ctx, loadHeader, s.slot).Scan(), pgx.ErrNoRows):
		err = nil // without a checkpoint, the other tables do not matter
	}
	if err != nil || lsn == "" {
		return nil, err
	}
	if c.LSN, err = pglogrepl.ParseLSN(lsn); err != nil {
		return nil, err
	}
	if c.Began, err = pglogrepl.ParseLSN(began); err != nil {
		return nil, err
	}
	if c.CompareTo, err = pglogrepl.ParseLSN(compareTo); err != nil {
		return nil, err
	}
	if c.Advanced, err = parseAdvanced(advanced); err != nil {
		return nil, err
	}
	if gaps {
		if c.Gaps, err = OpenGaps(ctx, conn, s.slot); err != nil {
			return nil, err
		}
	}
	if saved != nil {
		c.SavedAt = *saved
	}
	if unpublished != nil {
		c.Unpublished = new(time.Duration(*unpublished * float64(time.Second)))
	}
	if c.Producers, err = parseProducers(producers); err != nil {
		return nil, err
	}
	return c, nil
}

// addOffsetsQuery reads Offsets, Older and TopicIDs. An earlier query of the batch must set KafkaCluster.
func (c *Checkpoint) addOffsetsQuery(b *pg.Batch, slot string) {
	var p Partition
	var offset, older int64
	var topicID string
	b.Add(loadOffsets, []any{slot}, []any{&p.Topic, &p.Number, &offset, &older, &topicID}, func() error {
		c.Offsets[p], c.Older[p] = offset, older
		if id, ok := stored.TopicID(topicID).In(c.KafkaCluster); ok {
			if c.TopicIDs == nil {
				c.TopicIDs = make(map[string]string)
			}
			c.TopicIDs[p.Topic] = id
		}
		return nil
	})
}

// Save writes position, history and producers of c, and the offsets that changed; its
// other offsets stay. It is durable when Save returns. Neither the position nor an
// offset goes back, except that fresh forgets all that was there before.
//
// After another Store has claimed the checkpoint it writes nothing and returns
// ErrTakenOver: an instance that was frozen, and does not know yet that it has a
// successor, must not make a partition known that the successor has not looked
// at.
func (s *Store) Save(ctx context.Context, c Checkpoint, fresh bool) error {
	topics := make([]string, 0, len(c.Offsets))
	numbers := make([]int32, 0, len(c.Offsets))
	offsets := make([]int64, 0, len(c.Offsets))
	for p, offset := range c.Offsets {
		topics, numbers, offsets = append(topics, p.Topic), append(numbers, p.Number), append(offsets, offset)
	}
	foreign, ofForeign := make([]string, len(c.Foreign)), make([]int32, len(c.Foreign))
	for i, p := range c.Foreign {
		foreign[i], ofForeign[i] = p.Topic, p.Number
	}
	var unpublished *float64
	if c.Unpublished != nil {
		unpublished = new(c.Unpublished.Seconds())
	}
	return s.do(ctx, "save checkpoint", func(conn *pgx.Conn) error {
		if err := failpoint.Fail("checkpoint.before-save"); err != nil {
			return err
		}
		if err := s.stays(ctx, conn); err != nil {
			return err
		}
		if err := s.hasWAL(ctx, conn, c.LSN); err != nil {
			return err
		}
		if !s.polls && s.keptOn != conn {
			if err := s.checkWritten(ctx, conn); err != nil {
				return err
			}
			s.keptOn = conn
		}
		if s.wentBack && !s.polls && s.onClaimedServer(ctx, conn) != nil {
			c.LSN = 0 // the position would vouch for quarantine entries that a restore has removed
		}
		var mine int
		var due bool
		err := conn.QueryRow(ctx, s.statement(save), pgx.StrictNamedArgs{
			"slot": s.slot, "epoch": s.epoch, "system_id": c.SystemID, "timeline": c.Timeline, "lsn": c.LSN.String(), "kafka_cluster": c.KafkaCluster,
			"fresh": fresh, "topics": topics, "partitions": numbers, "offsets": offsets, "foreign_topics": foreign, "foreign_partitions": ofForeign,
			"producers": formatProducers(c.Producers), "publication": c.Publication, "tables": c.Tables, "ahead": c.Ahead, "recent": c.Recent,
			"unpublished": unpublished,
		}).Scan(&mine, &due)
		if err == nil && mine == 1 && s.polls {
			_, err = conn.Exec(ctx, fromCursor, s.slot, s.epoch) // in the same transaction: the connection is pg.Pooled
			due = true                                           // that may have changed published_before
		}
		if err == nil && due {
			_, err = conn.Exec(ctx, shift, s.slot, s.epoch)
		}
		if err == nil && mine == 1 {
			return failpoint.Fail("checkpoint.after-save")
		}
		if err != nil {
			return err
		}
		return s.takenOver(ctx, conn)
	})
}

// takenOver says why a statement has written nothing.
func (s *Store) takenOver(ctx context.Context, conn *pgx.Conn) error {
	var owner string
	var epoch int64
	switch err := conn.QueryRow(ctx, ownerSQL, s.slot).Scan(&owner, &epoch); {
	case errors.Is(err, pgx.ErrNoRows):
		return ErrGone
	case err != nil:
		return err
	case s.epoch == lostClaim:
		return fmt.Errorf("%w: the database has lost this relay's claim, for example in a restore, and %s has claimed it with epoch %d", ErrTakenOver, owner, epoch)
	}
	return fmt.Errorf("%w: %s has claimed it with epoch %d, after this relay's epoch %d", ErrTakenOver, owner, epoch, s.epoch)
}

const inVain = `
with mine as (update walpost.checkpoint set in_vain = $3, ` + setWrittenBy + ` where slot = $1 and epoch = $2 returning slot)
select count(*) from mine`

// WaitedInVain notes what the relay has waited for in vain at its start, such as a
// coordinator that the cluster does not have: the next one waits less.
func (s *Store) WaitedInVain(ctx context.Context, what []string) error {
	return s.do(ctx, "record the unavailable Kafka resources", func(conn *pgx.Conn) error { return s.guarded(ctx, conn, inVain, what) })
}

// WrittenUpTo is a position of the WAL after everything that this Store has written.
func (s *Store) WrittenUpTo(ctx context.Context) (pglogrepl.LSN, error) {
	return s.position(ctx, "pg_current_wal_flush_lsn()")
}

// StandbysNeed is that position where the server sends nothing that its standbys lack, and zero
// where it does not wait for them.
func (s *Store) StandbysNeed(ctx context.Context) (pglogrepl.LSN, error) {
	return s.position(ctx, "case when coalesce(current_setting('synchronized_standby_slots', true), '') = '' then '0/0' else pg_current_wal_flush_lsn() end")
}

func (s *Store) position(ctx context.Context, of string) (lsn pglogrepl.LSN, err error) {
	err = s.do(ctx, "read the end of the WAL", func(conn *pgx.Conn) error {
		var at string
		err := conn.QueryRow(ctx, "select ("+of+")::text").Scan(&at)
		if err == nil {
			lsn, err = pglogrepl.ParseLSN(at)
		}
		return err
	})
	return lsn, err
}

// Close ends the connection.
func (s *Store) Close(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close(ctx)
}

func (s *Store) close(ctx context.Context) {
	if s.conn != nil {
		_ = s.conn.Close(ctx)
		s.conn = nil
	}
}

// do runs f with the connection, on which every statement is a transaction that
// is durable when it has ended.
func (s *Store) do(ctx context.Context, doing string, f func(*pgx.Conn) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.connect(ctx)
	if err != nil {
		return s.explained(err)
	}
	if pg.IsPooled(s.at) {
		err = pg.InTransaction(pg.OnWait(ctx, s.heldBack), s.conn, func() error { return f(s.conn) })
	} else {
		err = f(s.conn)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrTakenOver) {
		return fmt.Errorf("%s: %w", doing, err)
	}
	if err = noStore(err); errors.Is(err, ErrNoStore) {
		return problem.WithHint(fmt.Errorf("%s: %w", doing, err), usableHint(err, s.conn))
	}
	s.close(context.WithoutCancel(ctx))
	return fmt.Errorf("%s: %w", doing, s.explained(pg.Describe(err)))
}

func (s *Store) connect(ctx context.Context) error {
	at := s.config.Load()
	if s.conn != nil && !s.conn.IsClosed() && s.at == at {
		return nil
	}
	s.close(context.WithoutCancel(ctx))
	planned := at.Copy()
	if planned.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		// Planned each time: how much is in quarantine changes fast.
		planned.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}
	conn, err := pg.Connect(ctx, pg.Expiring(planned), s.application)
	if err != nil {
		return err
	}
	noWALFile, err := s.prepareConn(ctx, conn, pg.IsPooled(at))
	if err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return fmt.Errorf("prepare the checkpoint's connection: %w", pg.Describe(err))
	}
	if err := s.checkClaim(ctx, conn); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return fmt.Errorf("check the checkpoint's owner: %w", pg.Describe(err))
	}
	s.conn, s.at, s.noWALFile = conn, at, noWALFile
	pg.KeepAlive(conn, &s.mu)
	return nil
}

// prepareConn applies the store's settings, and reports whether statements must do without walFile.
func (s *Store) prepareConn(ctx context.Context, conn *pgx.Conn, pooled bool) (noWALFile bool, err error) {
	if pooled {
		return s.polls || refusesWALFile(ctx, conn), nil
	}
	if !s.polls {
		if _, err = conn.Exec(ctx, prepare+"; "+probeWALFile); !pg.IsRefusal(err) {
			return false, err
		}
	}
	_, err = conn.Exec(ctx, prepare) // a refusal has rolled the settings back
	return true, err
}

// lostClaim is the epoch of a store whose claim the database has forgotten. It matches no checkpoint.
const lostClaim = -1

// checkClaim runs on a new connection. A restore or failover can take the epoch back, and another relay can
// then claim the same number, so a claim that the database lacks must never become valid again.
func (s *Store) checkClaim(ctx context.Context, conn *pgx.Conn) error {
	if s.epoch <= 0 {
		return nil
	}
	var owner string
	var epoch int64
	switch err := conn.QueryRow(ctx, ownerSQL, s.slot).Scan(&owner, &epoch); {
	case errors.Is(err, pgx.ErrNoRows), err != nil && errors.Is(noStore(err), ErrNoStore):
		// The statement that follows reports it.
	case err != nil:
		return err
	case epoch < s.epoch, epoch == s.epoch && owner != s.owner:
		s.epoch = lostClaim
	}
	return nil
}

// onClaimedServer fails if the server was restarted, restored or replaced since this store's claim.
func (s *Store) onClaimedServer(ctx context.Context, conn *pgx.Conn) error {
	return sameServer(ctx, conn, s.claimedOn, "the server was restarted or replaced during the backfill", "no action is needed: the relay repeats the backfill")
}

// sameServer fails with a passing error unless conn leads to want, as pg.ServerSQL names it. An empty want is any server.
func sameServer(ctx context.Context, conn *pgx.Conn, want, text, hint string) error {
	if want == "" {
		return nil
	}
	var server string
	if err := conn.QueryRow(ctx, "select "+pg.ServerSQL).Scan(&server); err != nil || server == want {
		return err
	}
	return &pg.Error{Text: text, HintText: hint, Err: net.ErrClosed}
}

// held is the newest finding that a commit waits for a synchronous standby.
type held struct {
	at  time.Time
	why *pg.Error
}

// heldFor is how long a finding counts. It covers the pause between two attempts.
const heldFor = 15 * time.Second

func (s *Store) heldBack(why *pg.Error) { s.held.Store(&held{time.Now(), why}) }

// HeldBack says that what the Store writes waits for a synchronous standby; nil: it does not. It waits for nothing.
func (s *Store) HeldBack() error {
	if h := s.held.Load(); h != nil && time.Since(h.at) < heldFor {
		return h.why
	}
	return nil
}

// explained gives the reason why the time of a call ran out: its own commit has waited for a standby, or the commit of
// the call before it. Other errors stay what they are.
func (s *Store) explained(err error) error {
	why := s.HeldBack()
	if why == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return &pg.Error{Text: why.Error(), HintText: problem.Hint(why), Err: errors.Join(why, err)}
}

// ReadsStandby says whether the relay's positions are those of a standby, and not of the server that the Store writes to.
func (s *Store) ReadsStandby(is bool) { s.ofStandby.Store(is && !s.polls) }

// hasWAL refuses a position that the primary has not reached. It was restored then, or promoted without the end, and will give
// that position to other transactions. They would count as published (I1).
func (s *Store) hasWAL(ctx context.Context, conn *pgx.Conn, mark pglogrepl.LSN) error {
	if !s.ofStandby.Load() {
		return nil
	}
	var end pglogrepl.LSN
	if err := conn.QueryRow(ctx, "select pg_current_wal_insert_lsn()::text").Scan(&end); err != nil || mark <= end {
		return err
	}
	return &pg.Error{Text: fmt.Sprintf("the standby has sent WAL up to %s, but the primary's WAL ends at %s", mark, end)}
}

func formatProducers(producers []Producer) []string {
	list := make([]string, len(producers))
	for i, p := range producers {
		list[i] = stored.Producer(p).String()
	}
	return list
}

func parseProducers(list []string) ([]Producer, error) {
	var producers []Producer
	for _, text := range list {
		p, err := stored.ParseProducer(text)
		if err != nil {
			return nil, err
		}
		producers = append(producers, Producer(p))
	}
	return producers, nil
}

// advanced is set as long as it is not known whether an operator, or another tool, has advanced the slot while no relay was running:
// it is the gap that there is then. The relay compares the events with Kafka, and the position of the checkpoint goes on meanwhile.
const addAdvanced = `alter table walpost.checkpoint
  add column if not exists advanced jsonb`

// advancedOf is that column of checkpoint c, as text. It is null where the table lacks it, or came from a dump.
const advancedOf = `case when (to_jsonb(c) ->> 'written_by')::xid8::xid = c.xmin then to_jsonb(c) ->> 'advanced' end`

// What tells of deleted rows changes meanwhile, and the gap needs it as it was at first.
const noteAdvanced = `
with mine as (
  update walpost.checkpoint set ` + setWrittenBy + `,
         advanced = jsonb_build_object('recent', recent, 'deleted', deleted, 'counted_in', counted_in, 'parts', parts) ||
                    coalesce(case when ` + notFromDump + ` then advanced end, '{}') || $3::text::jsonb
   where slot = $1 and epoch = $2 returning slot)
select count(*) from mine`

// withoutAdvanced is for a checkpoint that came from a dump: the ids of its transactions say nothing here. It comes before the
// checkpoint is saved, which makes the row one of this database.
const withoutAdvanced = `
update walpost.checkpoint set advanced = null where slot = $1 and advanced is not null and written_by::xid is distinct from xmin`

// advancedGap is how the column keeps the gap.
type advancedGap struct {
	From, To        pglogrepl.LSN
	PublishedBefore string
	NotedAt         time.Time
	Offsets         []offsetOf
}

// NoteAdvanced notes what may be missing if an operator, or another tool, has advanced the slot, until that is known; nil: it is.
func (s *Store) NoteAdvanced(ctx context.Context, gap *Gap) error {
	var kept *string
	if gap != nil {
		text, err := json.Marshal(advancedGap{gap.From, gap.To, gap.PublishedBefore, gap.NotedAt, offsetsOf(gap.Offsets)})
		if err != nil {
			return err
		}
		kept = new(string(text))
	}
	return s.do(ctx, "record that the slot may have been advanced externally", func(conn *pgx.Conn) error { return s.guarded(ctx, conn, noteAdvanced, kept) })
}

// parseAdvanced reads what NoteAdvanced has written.
func parseAdvanced(text *string) (*Gap, error) {
	if text == nil {
		return nil, nil
	}
	var kept advancedGap
	if err := json.Unmarshal([]byte(*text), &kept); err != nil {
		return nil, err
	}
	gap := &Gap{From: kept.From, To: kept.To, Reason: SlotMoved, PublishedBefore: kept.PublishedBefore, NotedAt: kept.NotedAt, Offsets: make(map[Partition]int64)}
	for _, o := range kept.Offsets {
		gap.Offsets[o.Partition] = o.Offset
	}
	return gap, nil
}

// kafkaInUse leaves a checkpoint out that was saved before the relay that has the slot now was started.
const kafkaInUse = `
select c.kafka_cluster from walpost.checkpoint c
  join pg_replication_slots s on s.slot_name = c.slot
  join pg_stat_activity a on a.pid = s.active_pid
 where c.slot = $1 and (to_jsonb(c) ->> 'saved_at')::timestamptz > a.backend_start`

// KafkaInUse is the id of the Kafka cluster to which the relay that has the slot now publishes. It is
// empty when the relay has not noted it yet.
func KafkaInUse(ctx context.Context, db Executor, slot string) (string, error) {
	rows, err := db.Query(ctx, kafkaInUse, slot)
	if err != nil {
		return "", noSessions(err)
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || len(ids) == 0 {
		return "", noSessions(err)
	}
	return ids[0], nil
}

// late finds a relay whose oldest event has waited for five minutes, and one that has run that long and noted nothing. A
// relay saves now and then while events wait, only to tell how old they are. Other roles may not see when it has begun.
const late = `
select c.updated_at, coalesce((to_jsonb(c) ->> 'saved_at')::timestamptz > a.backend_start, true)
  from walpost.checkpoint c join pg_replication_slots s on s.slot_name = c.slot
  join pg_stat_activity a on a.pid = s.active_pid
 where c.slot = $1 and c.updated_at < now() - interval '5 minutes'
   and ((to_jsonb(c) ->> 'saved_at')::timestamptz > greatest(a.backend_start, now() - interval '3 minutes')
     or (to_jsonb(c) ->> 'saved_at')::timestamptz < a.backend_start and a.backend_start < now() - interval '5 minutes')`

// Late is what the relay that has the slot has noted in the database, where that is long ago: everything that was
// committed before this time is published. It is zero where no event waits for long. began is false while that
// relay has noted nothing yet: then there may be no event that waits.
func Late(ctx context.Context, db Executor, slot string) (since time.Time, began bool, err error) {
	rows, err := db.Query(ctx, late, slot)
	if err == nil {
		_, err = pgx.ForEachRow(rows, []any{&since, &began}, func() error { return nil })
	}
	return since, began, noSessions(err)
}

// noSessions is noStore for a query that finds nothing if the server refuses to show its sessions.
func noSessions(err error) error {
	if err = noStore(err); pg.IsRefusal(err) && !errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}

// The quarantine can grow from nothing to 100,000 events in a minute. The server's statistics still say that it is empty then.
// So the server joined in nested loops, and read all events once for each event of a list. A start did not end in time.
// Therefore statements that join the quarantine run without nested loops. TestNoStatementIsQuadratic watches them.
const noNestedLoops = `enable_nestloop = off`

// withoutNestedLoops runs such statements. In a transaction, as behind a pooler, the setting does not outlast that.
func withoutNestedLoops(ctx context.Context, conn *pgx.Conn, f func() error) error {
	set := "set local "
	if conn.PgConn().TxStatus() == 'I' {
		set = "set "
	}
	if _, err := conn.Exec(ctx, set+noNestedLoops); err != nil {
		return err
	}
	failed := f()
	_, err := conn.Exec(ctx, set+"enable_nestloop to default")
	return cmp.Or(failed, err)
}

// doJoins calls do with nested loops off.
func (s *Store) doJoins(ctx context.Context, doing string, f func(*pgx.Conn) error) error {
	return s.do(ctx, doing, func(conn *pgx.Conn) error {
		return withoutNestedLoops(ctx, conn, func() error { return f(conn) })
	})
}
