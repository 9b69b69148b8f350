package checkpoint

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// What transactions wrote that had ended before the slot was made does not come from it,
// and is not missing either.
const oldestSQL = `select pg_snapshot_xmin(pg_current_snapshot())::text`

var begin = `
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, saved_at, published_before, next_before, next_lsn, counted_in, database_id)
values ($1, $2, 0, '0/0', '', now(), $3::xid8, $3::xid8, $4::pg_lsn, ` + countedIn + `, ` + databaseID + `)
on conflict (slot) do update set saved_at = excluded.saved_at,
  published_before = excluded.published_before, next_before = excluded.next_before, next_lsn = excluded.next_lsn, counted_in = excluded.counted_in,
  deletes = checkpoint.deletes or checkpoint.counted_in not in ('', excluded.counted_in)
 where checkpoint.lsn = '0/0' and checkpoint.published_before is null`

// Begin makes a slot and notes where it begins: should it be gone before the first relay
// has published from it, what was committed since is known to be missing. Without the
// tables for it the slot is made all the same.
func Begin(ctx context.Context, conn *pgx.Conn, slot, systemID string, create func() (pglogrepl.LSN, error)) (pglogrepl.LSN, error) {
	var oldest string
	if err := conn.QueryRow(ctx, oldestSQL).Scan(&oldest); err != nil {
		return 0, pg.Describe(err)
	}
	lsn, err := create()
	if err != nil {
		return 0, err
	}
	_, err = pg.Inquire(ctx, conn, permitted(begin, refusesWALFile(ctx, conn)), func(sql string) error {
		_, err := run(ctx, conn, sql, slot, systemID, oldest, lsn.String())
		return err
	})
	if err == nil {
		_, err = run(ctx, conn, sameDatabase, slot)
	}
	if err != nil && !errors.Is(err, ErrNoStore) {
		return 0, pg.Describe(err)
	}
	return lsn, nil
}

// NotePublication notes for which publication a slot was made. Later the relay notes that itself.
func NotePublication(ctx context.Context, conn *pgx.Conn, slot, publication string) error {
	parts := partitionsOf("select t.oid from " + stored.MarkTablesSQL("$2") + " t")
	_, err := run(ctx, conn, `update walpost.checkpoint set publication = $2, parts = coalesce(parts, `+parts+`), `+setWrittenBy+` where slot = $1 and coalesce(publication, '') = ''`, slot, publication)
	if errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}

// NoteUnpublished adds a list to the mark of the publication: see slot.Published.Unpublished. A relay that
// holds saves no checkpoint, and may never have claimed it.
func (s *Store) NoteUnpublished(ctx context.Context, list []byte) error {
	sql := `
update walpost.checkpoint set ` + setWrittenBy + `, publication = ` + stored.MarkWithUnpublishedSQL("publication", "$2::text::jsonb") + `
 where slot = $1 and publication <> '' and not ` + stored.MarkHasUnpublishedSQL("publication", "$2::text::jsonb")
	return s.do(ctx, "record a table that is not published", func(conn *pgx.Conn) error {
		_, err := run(ctx, conn, sql, s.slot, string(list))
		return err
	})
}

// Publication is the mark that Own or a relay has left; empty: none.
func Publication(ctx context.Context, db Executor, slot string) (mark string, err error) {
	rows, err := db.Query(ctx, `select coalesce(max(publication), '') from walpost.checkpoint where slot = $1`, slot)
	if err == nil {
		mark, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[string])
	}
	return mark, noStore(err)
}

// Known says that a slot was made, or read from, so that what it would have brought is
// missing if it is gone.
func (c *Checkpoint) Known() bool { return c != nil && (c.LSN > 0 || c.PublishedBefore != "") }

// SkippedWAL describes that an operator or the guard advances or drops a slot. Then no
// event that was committed before To comes from it any more.
type SkippedWAL struct {
	To pglogrepl.LSN
	// Before is a transaction id: every older one has ended before To. Empty: not known.
	Before string
	// Reason and Detail describe the gap to note. Empty: no gap is noted, because all events were
	// delivered, or because the caller has noted it already.
	Reason, Detail string
	Because        string
	// Open says that the gap is to be filled, and not given up.
	Open bool
	// Ahead is how far beyond To the slot will be moved without another note; zero: it will
	// not.
	Ahead int64
	// Dropped is true if the slot is dropped. Its name is then free for another outbox.
	Dropped bool
}

const skipWAL = `
update walpost.checkpoint set ` + setWrittenBy + `,
       lsn = case when lsn = '0/0' then lsn else greatest(lsn, $2::pg_lsn) end,
       next_lsn = case when lsn = '0/0' then greatest(next_lsn, $2::pg_lsn) else next_lsn end,
       published_before = case when $3 <> '' then greatest(published_before, nullif($3, '')::xid8)
                               when next_lsn <= $2::pg_lsn then next_before else published_before end,
       publication = case when $5::boolean then '' else publication end,
       ahead = case when $4 > 0 then $4 else ahead end, ahead_epoch = case when $4 > 0 then epoch else ahead_epoch end
 where slot = $1`

const givenUp = `
insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, published_before, tables, closed_at, closed_by, closed_because)
select $1, $2::pg_lsn, $3::pg_lsn, $4, $5, published_before, coalesce(tables, '{}'), now(), session_user, $6
  from (select 1) one left join walpost.checkpoint on slot = $1`

// SkipWAL notes that a part of the WAL is skipped, and calls act, which advances or
// drops the slot. The next relay finds the slot where the checkpoint says, so it notes no gap of its own.
// What was given up is kept as a closed gap (I9). With p.Open, the gap stays open until it is refilled.
// When act fails, nothing is noted. When this process is killed after act, the next relay shows a gap.
func SkipWAL(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN, p SkippedWAL, act func() error) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if p.Reason != "" && p.Open {
		var before string
		if before, err = PublishedBefore(ctx, tx, slot); err == nil {
			err = NoteGap(ctx, tx, slot, Gap{From: from, To: p.To, Reason: p.Reason, Detail: p.Detail, PublishedBefore: before})
		}
	} else if p.Reason != "" {
		_, err = run(ctx, tx, givenUp, slot, from.String(), p.To.String(), p.Reason, p.Detail, p.Because)
	}
	if err == nil {
		_, err = run(ctx, tx, skipWAL, slot, p.To.String(), p.Before, p.Ahead, p.Dropped)
	}
	if errors.Is(err, ErrNoStore) && p.Reason == "" {
		// There is no relay that would compare.
		if err := tx.Rollback(ctx); err != nil {
			return err
		}
		return act()
	}
	if err == nil {
		err = act()
	}
	if err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// Snapshot says what a relay has noted of the rows that were in the tables before
// the slot.
type Snapshot string

const (
	SnapshotNone      Snapshot = "none"      // no relay of ours has published them
	SnapshotUndecided Snapshot = "undecided" // the same; init has seen such rows, and no operator has said whether they are wanted
	SnapshotBegun     Snapshot = "begun"     // a relay has begun to, and has not come to the end
	SnapshotDelivered Snapshot = "delivered" // all these rows are in Kafka
	// SnapshotUnknown: there are no checkpoint tables, or an older release has
	// written the checkpoint, which took no note.
	SnapshotUnknown Snapshot = "unknown"
)

// OlderHint says how to decide on rows that are older than the slot.
//
// Deprecated: walpost does not print this text.
const OlderHint = "start the relay once with --snapshot initial to publish them, behind the newer events that are in Kafka; " +
	"or once with --snapshot none, if they are not wanted or another tool has published them"

// OlderPolledHint says how to decide on rows that are older than the cursor.
//
// Deprecated: walpost does not print this text.
const OlderPolledHint = `if no relay has polled yet, start it with --snapshot initial to publish them; later, "walpost replay --to TIME" publishes the rows from before that time. ` +
	"After that replay, or if they are not wanted, start the relay once with --snapshot none"

// addSnapshot gives the column to tables of an older release.
var addSnapshot = []string{
	"alter table walpost.checkpoint add column if not exists snapshot text not null default 'unknown'",
	"alter table walpost.checkpoint alter column snapshot set default 'none'",
}

// Snapshot reads the note.
func (s *Store) Snapshot(ctx context.Context) (Snapshot, error) {
	note := SnapshotNone
	err := s.do(ctx, "read the state of the snapshot", func(conn *pgx.Conn) error {
		err := conn.QueryRow(ctx, "select snapshot from walpost.checkpoint where slot = $1", s.slot).Scan(&note)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		return err
	})
	if errors.Is(err, ErrNoStore) {
		return SnapshotUnknown, nil
	}
	return note, err
}

// NoteSnapshot writes it, if there is a checkpoint. Only the relay that has the
// slot, or would be the next to have it, may do so.
func (s *Store) NoteSnapshot(ctx context.Context, note Snapshot) error {
	return s.do(ctx, "record the state of the snapshot", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, "update walpost.checkpoint set snapshot = $2, "+setWrittenBy+" where slot = $1", s.slot, note)
		return err
	})
}

// NoteUndecided notes that the tables had rows when the slot was made.
func NoteUndecided(ctx context.Context, conn *pgx.Conn, slot string) error {
	_, err := run(ctx, conn, "update walpost.checkpoint set snapshot = 'undecided', "+setWrittenBy+" where slot = $1 and snapshot = 'none'", slot)
	return err
}

// Undecided says that this note is still there.
func Undecided(ctx context.Context, conn *pgx.Conn, slot string) (undecided bool, err error) {
	err = conn.QueryRow(ctx, "select exists (select from walpost.checkpoint where slot = $1 and snapshot = 'undecided')", slot).Scan(&undecided)
	return undecided, noStore(err)
}

// NoteOwed notes SnapshotBegun before a slot is created, and adds the checkpoint if there is none.
func NoteOwed(ctx context.Context, conn *pgx.Conn, slot, systemID string) error {
	_, err := run(ctx, conn, `
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, database_id, snapshot)
values ($1, $2, 0, '0/0', '', `+databaseID+`, 'begun')
on conflict (slot) do update set snapshot = 'begun', `+setWrittenBy, slot, systemID)
	return err
}

// Owed reports whether the note is SnapshotBegun.
func Owed(ctx context.Context, conn *pgx.Conn, slot string) (owed bool, err error) {
	err = conn.QueryRow(ctx, "select exists (select from walpost.checkpoint where slot = $1 and snapshot = 'begun')", slot).Scan(&owed)
	return owed, noStore(err)
}
