package checkpoint

import (
	"context"
	"fmt"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// Neighbour is another slot or cursor that publishes some of the same tables to the same Kafka cluster.
type Neighbour struct {
	Slot    string
	Dropped bool  // if the slot does not exist, an operator dropped it on purpose
	Events  int64 // its open events in quarantine, which only its own relay publishes
}

// Polls reports whether the neighbour is a polling cursor.
func (n *Neighbour) Polls() bool { return IsCursor(n.Slot) }

// Neighbours returns those of a slot, the furthest first. The tables are given by their OIDs and names.
func Neighbours(ctx context.Context, db Executor, slot string, oids []uint32, names []string) ([]Neighbour, error) {
	return all[Neighbour](ctx, db, bind("listNeighbours", args{"slot": slot, "oids": oids, "names": names}))
}

// OtherSlot is a neighbour that publishes one table, or used to.
type OtherSlot struct {
	Slot  string
	Reads bool          // its relay is configured for the table, and is not known to be gone
	Since pglogrepl.LSN // it reads everything from this position on; the highest position if that is not known
}

// OtherSlots returns the neighbours of a table, which is given as "oid schema.name". Those that read it come first.
func (s *Store) OtherSlots(ctx context.Context, table string) (list []OtherSlot, err error) {
	t, err := stored.ParseTable(table)
	if err != nil {
		return nil, err
	}
	return fetch(ctx, s, "check for other slots of "+t.Name, func(ctx context.Context, conn *pgx.Conn) ([]OtherSlot, error) {
		cursors, err := Cursors(ctx, conn)
		if err != nil {
			return nil, err
		}
		return all[OtherSlot](ctx, conn, s.bind("listReadersOfTable", args{"oid": int64(t.OID), "name": t.Name, "cursors": cursors}))
	})
}

// Elsewhere returns a slot that publishes some of the same tables to another Kafka cluster, or "". Once slot is recorded
// as dropped, that relay's cleanup keeps no rows for it, although they never reached its cluster.
func Elsewhere(ctx context.Context, db Executor, slot string) (other string, err error) {
	return one[string](ctx, db, bind("findRelayOfOtherKafka", args{"slot": slot}))
}

// TakeQuarantine moves the quarantined events of those others that are not among existing to a slot or cursor.
func TakeQuarantine(ctx context.Context, db Executor, slot string, others, existing []string) error {
	if err := bind("forgetCursorPositions", args{"slot": slot, "others": others, "existing": existing}).exec(ctx, db); err != nil {
		return err
	}
	return bind("takeQuarantine", args{"slot": slot, "others": others, "existing": existing}).exec(ctx, db)
}

// CopyCheckpoint gives a new slot the checkpoint of the slot that published its tables before, and the quarantine of all
// such slots that are not among existing. The tables are given by their OIDs and names. It returns that slot, or "".
func CopyCheckpoint(ctx context.Context, conn *pgx.Conn, slot, systemID string, oids []uint32, names, existing []string) (other string, err error) {
	others, err := all[string](ctx, conn, bind("listPredecessors", args{"slot": slot, "system_id": systemID, "oids": oids, "names": names}))
	if len(others) > 0 {
		other = others[0]
		err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			if err := bind("copyCheckpoint", args{"slot": slot, "other": other}).exec(ctx, tx); err != nil {
				return err
			}
			return TakeQuarantine(ctx, tx, slot, others, existing)
		})
	}
	if err != nil {
		return "", fmt.Errorf("take over another slot's checkpoint: %w", err)
	}
	return other, nil
}

// OthersSince prepares the checkpoint of a recreated slot for the records that other relays of its tables have written
// meanwhile. The tables are given by their OIDs and names.
func OthersSince(ctx context.Context, db Executor, slot string, oids []uint32, names []string) error {
	return bind("adoptLaterOffsets", args{"slot": slot, "oids": oids, "names": names}).exec(ctx, db)
}

// Successor is a slot that has published everything that another slot left unpublished.
type Successor struct {
	Slot string // empty if there is no successor
	LSN  pglogrepl.LSN
}

// SuccessorOf returns the slot that has published the tables of a slot from a position on.
func SuccessorOf(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN) (s Successor, err error) {
	s, err = oneOrZero[Successor](ctx, conn, bind("findSuccessor", args{"slot": slot, "from": from.String()}))
	return s, IgnoreNoStore(err)
}

// TakeBack gives a recreated slot the quarantine of its successor, unless that is among existing. from is where the
// slot's own relay stopped.
func TakeBack(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN, existing []string) error {
	next, err := SuccessorOf(ctx, conn, slot, from)
	if err == nil && next.Slot != "" {
		err = TakeQuarantine(ctx, conn, slot, []string{next.Slot}, existing)
	}
	if err != nil {
		return fmt.Errorf("take back the quarantined events of slot %q: %w", next.Slot, err)
	}
	return nil
}
