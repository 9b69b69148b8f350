package checkpoint

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Large values travel in pieces, because pgx would hold several copies of a whole one.
const (
	pieceBytes = 1 << 20
	// wholeValueBytes is the longest value that is written whole. The server writes pieces twice, and most refused
	// events are just above Kafka's default limit of 1 MB.
	wholeValueBytes = 2 << 20
	// maxValueBytes exceeds the length of any value.
	maxValueBytes = 128 << 20
)

// KeepPart stores one piece of a row that is too large to be an event. Call it before Keep of the event at that position.
func (s *Store) KeepPart(ctx context.Context, at Position, number int, data []byte) error {
	return s.do(ctx, "store a large row in quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("savePiece", args{"commit_lsn": at.Commit.String(), "ordinal": int64(at.Ordinal), "number": number, "data": data}))
	})
}

// Parts is ReadParts for the Store's slot.
func (s *Store) Parts(ctx context.Context, at Position) (row []byte, err error) {
	return fetch(ctx, s, "read a large row", func(ctx context.Context, conn *pgx.Conn) ([]byte, error) { return ReadParts(ctx, conn, s.slot, at) })
}

// ReadParts returns the row that is stored in pieces at a position, or nil.
func ReadParts(ctx context.Context, db Executor, slot string, at Position) (row []byte, err error) {
	return joinPieces(ctx, db, bind("readRowPieces", args{"slot": slot, "commit_lsn": at.Commit.String(), "ordinal": int64(at.Ordinal)}))
}

// HasParts reports whether an event's row is stored in pieces. The event's own value then lacks the long columns.
func HasParts(ctx context.Context, db Executor, slot string, q *Quarantined) (bool, error) {
	if !q.Row {
		return false, nil
	}
	return one[bool](ctx, db, bind("hasPieces", args{"slot": slot, "commit_lsn": q.Commit.String(), "ordinal": int64(q.Ordinal)}))
}

// joinPieces concatenates a result whose rows have a piece and the total length. It scans by position, which lets it
// append from the driver's buffer and allocate only once.
func joinPieces(ctx context.Context, db Executor, q query) (whole []byte, err error) {
	var piece pgtype.DriverBytes
	var length int
	err = q.run(ctx, db, func(rows pgx.Rows) error {
		_, err := pgx.ForEachRow(rows, []any{&piece, &length}, func() error {
			if whole == nil {
				if length > ReleaseBytes { // the collector would free the previous event's copies too late
					debug.FreeOSMemory()
				}
				whole = make([]byte, 0, min(max(length, 0), maxValueBytes))
			}
			whole = append(whole, piece...)
			return nil
		})
		return err
	})
	return whole, err
}

// readReleasing reads events that are being released, with their values. It takes several statements, between which no
// operator can change such an event.
func (s *Store) readReleasing(ctx context.Context, conn *pgx.Conn, ids []int64) ([]Quarantined, error) {
	list, err := readEvents(ctx, conn, s.bind("readOpenEvents", args{"ids": ids, "longest": pieceBytes}))
	if err != nil {
		return nil, err
	}
	for i := range list {
		q := &list[i]
		if q.Bytes <= pieceBytes {
			continue
		}
		if q.Value, err = joinPieces(ctx, conn, s.bind("readValuePieces", args{"id": q.ID, "size": pieceBytes})); err != nil {
			return nil, err
		}
		if len(q.Value) != q.Bytes {
			return nil, fmt.Errorf("event %d was changed while it was read", q.Number)
		}
	}
	return list, s.references.restoreValues(ctx, conn, list)
}

// writeWithValues stages the list's large values, and then writes the statement that bindList returns for the rest.
func (s *Store) writeWithValues(ctx context.Context, conn *pgx.Conn, list []Quarantined, bindList func() query) error {
	staged, err := s.stageValues(ctx, conn, list)
	switch {
	case err != nil:
		return err
	case !staged:
		return s.write(ctx, conn, bindList().without(featurePieces))
	}
	if err := s.write(ctx, conn, bindList()); err != nil {
		return err
	}
	return s.write(ctx, conn, s.bind("deleteStagedValues", nil))
}

// stageValues moves large values from the list into walpost.quarantine_part. It returns false if there are none, or if
// that table cannot be used.
func (s *Store) stageValues(ctx context.Context, conn *pgx.Conn, list []Quarantined) (staged bool, err error) {
	if !slices.ContainsFunc(list, func(q Quarantined) bool { return len(q.Value) > wholeValueBytes }) {
		return false, nil
	}
	if err := s.write(ctx, conn, s.bind("deleteStagedValues", nil)); err != nil { // an earlier attempt may have left some
		return false, IgnoreNoStore(err)
	}
	for i := range list {
		if len(list[i].Value) <= wholeValueBytes {
			continue
		}
		for number, piece := range slices.Collect(slices.Chunk(list[i].Value, pieceBytes)) {
			if err := s.write(ctx, conn, s.bind("savePiece", args{"commit_lsn": "0/0", "ordinal": int64(-i - 1), "number": number, "data": piece})); err != nil {
				return false, err
			}
		}
		list[i].Value = nil
	}
	return true, nil
}

func (s *Store) deleteUnusedPieces(ctx context.Context, conn *pgx.Conn) error {
	return IgnoreNoStore(s.bind("deleteUnusedPieces", nil).exec(ctx, conn))
}

// RowMissing is the reason of an event that is kept by reference, and whose value the outbox no longer yields.
const RowMissing = "row_missing"

// ErrRowMissing is RowMissing as an error.
var ErrRowMissing = &problem.Error{
	Text: "the payload was left in the outbox table, and its row is deleted, changed or unreadable",
	Fix: problem.Do("revert the change to the row, the SELECT privilege or the payload's mapping, then run %q",
		walpost.RetryCode.With("row_missing")).
		Or("If the row is deleted, restore the payload from a backup with %q", walpost.ReplacePayload),
}

// Values reads the outbox rows with some event ids, within an open transaction, and calls each with the value of each
// row's record. The value is valid only during that call.
type Values func(ctx context.Context, conn *pgx.Conn, ids []string, each func(id string, value []byte)) error

// ErrValuesLater marks a transient error of Values that does not come from PostgreSQL.
var ErrValuesLater = errors.New("payloads cannot be rebuilt from the outbox table at the moment")

// references keeps waiting events by reference: the value stays in the outbox table, and the quarantine has its length
// and SHA-256. A row counts as the event only if it yields the same bytes (I8).
type references struct {
	values      Values      // if nil, no value is found
	enabled     bool        // new events are kept by reference
	warn        func(error) // is called when the outbox cannot be read
	pausedUntil time.Time
}

const (
	// smallValueBytes is the length up to which a value takes no more room than a reference.
	smallValueBytes = 64
	// referencePause is how long values are copied after a failed lookup, for which all topics may have waited.
	referencePause = time.Minute
)

// UseOutbox sets how values are read from the outbox, and whether new events are kept by reference. Call it before the
// Store is used.
func (s *Store) UseOutbox(values Values, keep bool, warn func(error)) {
	s.references = references{values: values, enabled: keep, warn: warn}
}

// LacksValue reports whether the event is kept by reference, and its value has not been read or was not found.
func (q *Quarantined) LacksValue() bool { return q.Reference != nil && q.Value == nil }

// referencedBytes returns the column value_bytes.
func (q *Quarantined) referencedBytes() *int32 {
	if q.Reference == nil || q.Bytes == 0 {
		return nil
	}
	return new(int32(q.Bytes))
}

// replaceValues replaces values by references in the events that only wait, and whose rows yield the same bytes.
func (r *references) replaceValues(ctx context.Context, conn *pgx.Conn, list []Quarantined) {
	if !r.enabled || time.Now().Before(r.pausedUntil) {
		return
	}
	suitable := func(q *Quarantined) bool {
		return q.State != StateRefused && !q.Row && q.Table != "" && len(q.Value) > smallValueBytes && len(q.Value) <= pieceBytes &&
			storableID(conn, q.EventID) == q.EventID
	}
	err := r.values.lookUp(ctx, conn, bind("limitOutboxLookup", nil).sql(), list, suitable, func(q *Quarantined, value []byte) {
		if q.Reference == nil && bytes.Equal(q.Value, value) {
			sum := sha256.Sum256(value)
			q.Value, q.Bytes, q.Reference = nil, len(value), sum[:]
		}
	})
	if err != nil && ctx.Err() == nil {
		r.pausedUntil = time.Now().Add(referencePause)
		r.warn(err)
	}
}

// restoreValues is Values.Fill for the relay. A lasting failure to read the outbox leaves the values missing, so that it
// does not stop other events.
func (r *references) restoreValues(ctx context.Context, conn *pgx.Conn, list []Quarantined) error {
	err := r.values.Fill(ctx, conn, list)
	if err == nil { // a lookup misses a row while another session updates it
		err = r.values.Fill(ctx, conn, list)
	}
	if err == nil || conn.IsClosed() || pg.IsPassing(err) || errors.Is(err, ErrValuesLater) {
		return err
	}
	r.warn(err)
	return nil
}

// Fill sets the values of the events that are kept by reference, as far as the outbox yields them.
func (v Values) Fill(ctx context.Context, conn *pgx.Conn, list []Quarantined) error {
	return v.lookUp(ctx, conn, "", list, (*Quarantined).LacksValue, func(q *Quarantined, value []byte) {
		if sum := sha256.Sum256(value); bytes.Equal(q.Reference, sum[:]) {
			q.Value = bytes.Clone(value)
		}
	})
}

// lookUp calls found for each wanted event and each row with its event id. It rolls back afterwards, so that it leaves no
// lock or setting behind.
func (v Values) lookUp(ctx context.Context, conn *pgx.Conn, settings string, list []Quarantined, wanted func(*Quarantined) bool, found func(*Quarantined, []byte)) error {
	var ids []string
	byID := make(map[string][]*Quarantined)
	for i := range list {
		if q := &list[i]; wanted(q) {
			ids, byID[q.EventID] = append(ids, q.EventID), append(byID[q.EventID], q)
		}
	}
	if v == nil || len(ids) == 0 {
		return nil
	}
	begin, end := "begin; ", "rollback"
	if conn.PgConn().TxStatus() != 'I' {
		begin, end = "savepoint outbox; ", "rollback to savepoint outbox; release savepoint outbox"
	}
	_, err := conn.Exec(ctx, begin+settings)
	if err == nil {
		err = v(ctx, conn, ids, func(id string, value []byte) {
			for _, q := range byID[id] {
				found(q, value)
			}
		})
	}
	if _, failed := conn.Exec(ctx, end); failed != nil {
		_ = conn.Close(ctx) // otherwise the Store's next writes would never commit
		return failed
	}
	return err
}

// saveRefusedValues stores the values of refused events that were kept by reference. An operator may have changed such
// an event, and the quarantine keeps it as it was published.
func (s *Store) saveRefusedValues(ctx context.Context, conn *pgx.Conn, list []Quarantined) error {
	list = slices.DeleteFunc(slices.Clone(list), func(q Quarantined) bool { return q.State != StateRefused || q.Reference == nil || q.Value == nil })
	if len(list) == 0 {
		return nil
	}
	return withoutNestedLoops(ctx, conn, func() error {
		return s.write(ctx, conn, s.bind("saveValues", args{"ids": eventIDs(list), "values": column(list, func(q *Quarantined) []byte { return q.Value })}))
	})
}

// refuseMissingRows marks the waiting events without a value as refused, so that they block only their own keys. It
// reports whether there were any.
func (s *Store) refuseMissingRows(ctx context.Context, conn *pgx.Conn, list []Quarantined) (bool, error) {
	list = slices.DeleteFunc(slices.Clone(list), func(q Quarantined) bool { return !q.LacksValue() || q.State == StateRefused })
	if len(list) == 0 {
		return false, nil
	}
	return true, s.write(ctx, conn, s.bind("refuseMissingRows", args{"ids": eventIDs(list), "refusal": storableFailure(conn, stored.FailureOf(RowMissing, ErrRowMissing))}))
}
