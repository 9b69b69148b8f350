package checkpoint

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// Snapshot says what a relay has noted of the rows that were in the tables before
// the slot.
type Snapshot string

const (
	SnapshotNone      Snapshot = "none"      // no relay of ours has published them
	SnapshotUndecided Snapshot = "undecided" // the same; init has seen such rows, and no operator has said whether they are wanted
	SnapshotBegun     Snapshot = "begun"     // a snapshot is owed: init or a relay has decided on one, and it is not delivered yet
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
