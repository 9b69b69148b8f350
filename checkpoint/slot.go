package checkpoint

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Begin calls create, which creates a slot, and records where the slot begins. If it is lost before a relay has used
// it, the events since then are known to be missing. Without walpost's tables, Begin only creates the slot.
func Begin(ctx context.Context, conn *pgx.Conn, slot, systemID string, create func() (pglogrepl.LSN, error)) (pglogrepl.LSN, error) {
	oldest, err := one[string](ctx, conn, bind("readOldestTransaction", nil).plainErrors())
	if err != nil {
		return 0, pg.Describe(err)
	}
	lsn, err := create()
	if err != nil {
		return 0, err
	}
	begin := bind("beginCheckpoint", args{"slot": slot, "system_id": systemID, "oldest": oldest, "lsn": lsn.String()})
	_, err = begin.without(probeFeatures(ctx, conn)...).inquire(ctx, conn, func(q query) error { return q.exec(ctx, conn) })
	if err == nil {
		err = bind("inheritInstallation", args{"slot": slot}).exec(ctx, conn)
	}
	if IgnoreNoStore(err) != nil {
		return 0, pg.Describe(err)
	}
	return lsn, nil
}

// BeginSQL returns the statement that a script runs right before it creates a slot. With BeganSQL, it replaces Begin.
func BeginSQL(slot string) string {
	q := bind("printedBeforeSlot", nil).fill("slot", pg.QuoteLiteral(slot))
	if IsCursor(slot) {
		q = q.without(featureWAL)
	}
	return q.sql()
}

// BeganSQL returns the statement that a script runs right after it has created a slot.
func BeganSQL(slot string) string {
	return bind("printedAfterSlot", nil).fill("slot", pg.QuoteLiteral(slot)).sql()
}

// NewSlot records that a recreated slot begins at lsn. That ends the open-ended gaps. The Kafka offsets stay.
func NewSlot(ctx context.Context, db Executor, slot, systemID string, lsn pglogrepl.LSN) error {
	if err := bind("forgetForeignPositions", args{"slot": slot, "system_id": systemID}).exec(ctx, db); err != nil {
		return err
	}
	return bind("moveToNewSlot", args{"slot": slot, "system_id": systemID, "lsn": lsn.String()}).exec(ctx, db)
}

// PublishedByOther records that another tool has published the slot up to lsn. The relay recognizes that tool's later
// records by their content.
func PublishedByOther(ctx context.Context, db Executor, slot string, lsn pglogrepl.LSN) error {
	return bind("moveAfterOtherTool", args{"slot": slot, "lsn": lsn.String()}).exec(ctx, db)
}

// SkippedWAL describes how an operator or the guard advances or drops a slot.
type SkippedWAL struct {
	// To is the position before which the slot brings no more events.
	To pglogrepl.LSN
	// Before is a transaction id, or empty: all older transactions ended before To.
	Before string
	// Reason and Detail describe the gap to record. Reason is empty if everything was delivered, or if the caller has
	// recorded the gap.
	Reason, Detail string
	// Because is why the gap is given up.
	Because string
	// Open leaves the gap open for a backfill.
	Open bool
	// Ahead is how many bytes beyond To the slot will be moved, or zero.
	Ahead int64
	// Dropped is set if the slot is dropped, which frees its name for another outbox.
	Dropped bool
}

// SkipWAL records that WAL is skipped, and calls act, which advances or drops the slot. The next relay then finds the
// slot where the checkpoint says, and opens no gap of its own. Skipped events are recorded as a gap (I9), which is
// closed unless p.Open is set. If act fails, nothing is recorded. If the process dies after act, the next relay opens a gap.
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
		err = bind("insertClosedGap", args{
			"slot": slot, "from": from.String(), "to": p.To.String(), "reason": p.Reason, "detail": p.Detail, "because": p.Because,
		}).exec(ctx, tx)
	}
	if err == nil {
		err = bind("skipWAL", args{"slot": slot, "to": p.To.String(), "before": p.Before, "ahead": p.Ahead, "dropped": p.Dropped}).exec(ctx, tx)
	}
	if errors.Is(err, ErrNoStore) && p.Reason == "" { // no relay will compare the slot with a checkpoint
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

// NotePublication stores the fingerprint of the publication for which a slot was created. Save keeps it current.
func NotePublication(ctx context.Context, conn *pgx.Conn, slot, publication string) error {
	return IgnoreNoStore(bind("saveFirstPublication", args{"slot": slot, "mark": publication}).exec(ctx, conn))
}

// NoteUnpublished appends a JSON list to the fingerprint's catalog.Published.Unpublished. It needs no claim.
func (s *Store) NoteUnpublished(ctx context.Context, list []byte) error {
	return s.do(ctx, "record a table that is not published", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("addUnpublishedTables", args{"list": string(list)}).exec(ctx, conn)
	})
}

// Publication returns the stored fingerprint, or "".
func Publication(ctx context.Context, db Executor, slot string) (mark string, err error) {
	return one[string](ctx, db, bind("readPublication", args{"slot": slot}))
}

// Snapshot is the state of the rows that were in the tables before the slot.
type Snapshot string

// The states of a snapshot.
const (
	SnapshotNone      Snapshot = "none"      // walpost has not published them
	SnapshotUndecided Snapshot = "undecided" // there are such rows, and no operator has decided on them
	SnapshotBegun     Snapshot = "begun"     // a snapshot of them is owed or running
	SnapshotDelivered Snapshot = "delivered" // they are all in Kafka
	SnapshotUnknown   Snapshot = "unknown"   // walpost's tables are missing, or the checkpoint predates this column
)

// Snapshot returns the state of the snapshot.
func (s *Store) Snapshot(ctx context.Context) (Snapshot, error) {
	state, err := fetch(ctx, s, "read the state of the snapshot", func(ctx context.Context, conn *pgx.Conn) (Snapshot, error) {
		return readSnapshot(ctx, conn, s.slot)
	})
	if errors.Is(err, ErrNoStore) {
		return SnapshotUnknown, nil
	}
	return cmp.Or(state, SnapshotNone), err
}

// SnapshotAtStart is Snapshot for a relay that starts. It also reports whether nobody has checked yet for rows that
// predate the slot.
func (s *Store) SnapshotAtStart(ctx context.Context) (state Snapshot, unchecked bool, err error) {
	type start struct {
		State     Snapshot
		Unchecked bool
	}
	found, err := fetch(ctx, s, "read the state of the snapshot", func(ctx context.Context, conn *pgx.Conn) (start, error) {
		return one[start](ctx, conn, s.bind("readSnapshotAtStart", args{}))
	})
	if errors.Is(err, ErrNoStore) {
		return SnapshotUnknown, false, nil
	}
	return found.State, found.Unchecked, err
}

func readSnapshot(ctx context.Context, conn *pgx.Conn, slot string) (Snapshot, error) {
	return oneOrZero[Snapshot](ctx, conn, bind("readSnapshot", args{"slot": slot}))
}

// NoteSnapshot stores the state of the snapshot, if there is a checkpoint. Only the relay that has the slot, or is next
// to have it, may call it.
func (s *Store) NoteSnapshot(ctx context.Context, note Snapshot) error {
	return s.do(ctx, "record the state of the snapshot", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("saveSnapshot", args{"snapshot": note}).exec(ctx, conn)
	})
}

// NoteSnapshotProgress stores a JSON document that says how far the snapshot is. An empty one clears it. It needs the
// claim.
func (s *Store) NoteSnapshotProgress(ctx context.Context, document string) error {
	return s.do(ctx, "record the progress of the snapshot", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("saveSnapshotProgress", args{"document": document}))
	})
}

// NoteUndecided records that the tables had rows when the slot was created.
func NoteUndecided(ctx context.Context, conn *pgx.Conn, slot string) error {
	return bind("markSnapshotUndecided", args{"slot": slot}).exec(ctx, conn)
}

// NoteUndecided is the function of that name for a relay. It does nothing if the role may not write the checkpoint.
func (s *Store) NoteUndecided(ctx context.Context) error {
	return IgnoreNoStore(s.do(ctx, "record that rows are older than the slot", func(ctx context.Context, conn *pgx.Conn) error {
		return NoteUndecided(ctx, conn, s.slot)
	}))
}

// Undecided reports whether those rows still await a decision.
func Undecided(ctx context.Context, conn *pgx.Conn, slot string) (undecided bool, err error) {
	state, err := readSnapshot(ctx, conn, slot)
	return state == SnapshotUndecided, err
}

// NoteOwed records SnapshotBegun before a slot is created. It creates the checkpoint if there is none.
func NoteOwed(ctx context.Context, conn *pgx.Conn, slot, systemID string) error {
	return bind("markSnapshotOwed", args{"slot": slot, "system_id": systemID}).exec(ctx, conn)
}

// Owed reports whether the state is SnapshotBegun.
func Owed(ctx context.Context, conn *pgx.Conn, slot string) (owed bool, err error) {
	state, err := readSnapshot(ctx, conn, slot)
	return state == SnapshotBegun, err
}
