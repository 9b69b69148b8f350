package checkpoint

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/pg"
)

// DecisionReader reads which events operators have discarded or replaced, on the caller's connection. The outbox still
// has those events' original rows.
type DecisionReader struct {
	Conn *pgx.Conn
	Slot string
}

// Read returns the fields Decided, FromTable, NamedFromTable, Discarded and Named.
func (r DecisionReader) Read(ctx context.Context) (*InQuarantine, error) {
	q := &InQuarantine{}
	var b pg.Batch
	q.queueDecisions(&b, r.Slot)
	return q, classify(pg.WithTimeout(ctx, r.Conn, 0, func() error { return b.Run(ctx, r.Conn) }))
}

func (q *InQuarantine) queueDecisions(b *pg.Batch, slot string) {
	type decisionRow struct {
		ID                           int64
		Digest                       [16]byte
		SourceTable, EventID         string
		FromTable, Replaced, Altered bool
	}
	type discardedRow struct {
		ID                   int64
		SourceTable, EventID string
	}
	q.Decided, q.FromTable, q.Named, q.Discarded = map[[16]byte]int64{}, map[[16]byte]bool{}, map[KeyName]int64{}, map[EventName]int64{}
	q.NamedFromTable = map[KeyName]bool{}
	queue(b, bind("listDecisions", args{"slot": slot}), func(r *decisionRow) error {
		if q.Decided[r.Digest] = 0; r.Replaced {
			q.Decided[r.Digest] = r.ID
		}
		if r.FromTable {
			q.FromTable[r.Digest] = true
			q.NamedFromTable[NameOf(r.SourceTable, []byte(r.EventID))] = true
		}
		if r.Altered {
			q.Named[NameOf(r.SourceTable, []byte(r.EventID))] = r.ID
		}
		return nil
	})
	queue(b, bind("listDiscardedRecords", args{"slot": slot}), func(r *discardedRow) error {
		q.Discarded[EventName{r.SourceTable, r.EventID}] = r.ID
		return nil
	})
}

// Changed returns a resolved event whose payload may differ from its row's: a replacement, or a discarded row without a
// record. It returns nil if the content is no longer kept.
func (r DecisionReader) Changed(ctx context.Context, id int64) (*Quarantined, error) {
	return first(readEvents(ctx, r.Conn, bind("readAlteredEvent", args{"slot": r.Slot, "id": id}).plainErrors()))
}

// Changed is DecisionReader.Changed for the Store's slot.
func (s *Store) Changed(ctx context.Context, id int64) (was *Quarantined, err error) {
	return fetch(ctx, s, "read the events published from quarantine", func(ctx context.Context, conn *pgx.Conn) (*Quarantined, error) {
		return DecisionReader{conn, s.slot}.Changed(ctx, id)
	})
}

// PayloadSum returns the SHA-256 of an event's payload, or nil if that is no longer kept.
func (r DecisionReader) PayloadSum(ctx context.Context, id int64) (sum []byte, err error) {
	return one[[]byte](ctx, r.Conn, bind("readPayloadSum", args{"slot": r.Slot, "id": id}).plainErrors())
}

// PayloadSum is DecisionReader.PayloadSum for the Store's slot.
func (s *Store) PayloadSum(ctx context.Context, id int64) (sum []byte, err error) {
	return fetch(ctx, s, "read the events discarded from quarantine", func(ctx context.Context, conn *pgx.Conn) ([]byte, error) {
		return DecisionReader{conn, s.slot}.PayloadSum(ctx, id)
	})
}

// Payload returns an event's payload, or nil if at most its SHA-256 is kept.
func (r DecisionReader) Payload(ctx context.Context, id int64) ([]byte, error) {
	return one[[]byte](ctx, r.Conn, bind("readPayload", args{"slot": r.Slot, "id": id}).plainErrors())
}

// Payload is DecisionReader.Payload for the Store's slot.
func (s *Store) Payload(ctx context.Context, id int64) ([]byte, error) {
	return fetch(ctx, s, "read the events discarded from quarantine", func(ctx context.Context, conn *pgx.Conn) ([]byte, error) {
		return DecisionReader{conn, s.slot}.Payload(ctx, id)
	})
}

// EachChanged calls each for every published replacement, the oldest first, with its ID, name, topic, partition, key and value.
func EachChanged(ctx context.Context, db Executor, slot string, each func(*Quarantined) error) error {
	return bind("listReplacements", args{"slot": slot}).run(ctx, db, visit(func(r *struct{ Quarantined }) error { return each(&r.Quarantined) }))
}

// ChangedIn returns the event ids of a table's published replacements. It returns none if the role cannot call ForgetChanged.
func ChangedIn(ctx context.Context, db Executor, table string) ([]string, error) {
	return all[string](ctx, db, bind("listReplacementsOfTable", args{"table": table}))
}

// ForgetChanged deletes the values and headers of replacements. Call it in the transaction that deletes their rows.
func ForgetChanged(ctx context.Context, db Executor, table string, ids []string) error {
	return bind("forgetReplacements", args{"table": table, "event_ids": ids}).exec(ctx, db)
}

// ReplacedBefore is a replacement as Kafka has it: its event id, topic, key, value and headers.
type ReplacedBefore struct {
	Quarantined
	Was []byte // the SHA-256 of the original value, in hex
}

// ReplaceAgain repeats replacements that the database has lost, and returns the IDs of their events, which stay open.
func (s *Store) ReplaceAgain(ctx context.Context, list []ReplacedBefore) (ids []int64, err error) {
	err = s.doJoins(ctx, "restore quarantine replacements from Kafka", func(ctx context.Context, conn *pgx.Conn) error {
		ids, err = all[int64](ctx, conn, s.bind("restoreReplacements", args{
			"event_id": column(list, func(r *ReplacedBefore) []byte { return []byte(r.EventID) }),
			"was":      column(list, func(r *ReplacedBefore) []byte { return r.Was }),
			"topic":    column(list, func(r *ReplacedBefore) string { return r.Topic }),
			"key":      column(list, func(r *ReplacedBefore) []byte { return r.Key }),
			"value":    column(list, func(r *ReplacedBefore) []byte { return r.Value }),
			"headers":  column(list, func(r *ReplacedBefore) string { return encodeHeaders(r.Headers) }),

			"compared_headers": `$[*] ? (@.name != "` + codec.RowTimeHeader + `")`,
		}))
		return err
	})
	return ids, err
}

// WithoutEntry returns those of the event ids that the quarantine does not have in any state.
func (s *Store) WithoutEntry(ctx context.Context, ids [][]byte) (without [][]byte, err error) {
	return fetch(ctx, s, "check for replaced events in quarantine", func(ctx context.Context, conn *pgx.Conn) ([][]byte, error) {
		return all[[]byte](ctx, conn, s.bind("listUnknownEventIDs", args{"event_ids": ids}))
	})
}

// Withheld is what a replay must not publish from the table.
type Withheld struct {
	// Groups have open events.
	Groups []Group
	// Events has the state of each discarded or replaced event, and of each open one that belongs to no group.
	Events map[EventName]string
}

// ReadWithheld returns what a replay of a slot's tables must leave out.
func ReadWithheld(ctx context.Context, db Executor, slot string) (*Withheld, error) {
	groups, err := all[Group](ctx, db, bind("listOpenGroups", args{"slot": slot, "hashed": false}))
	if err != nil {
		return nil, err
	}
	w := &Withheld{Groups: groups, Events: map[EventName]string{}}
	return w, bind("listWithheld", args{"slot": slot}).run(ctx, db, visit(func(r *struct{ SourceTable, EventID, State string }) error {
		w.Events[EventName{r.SourceTable, r.EventID}] = r.State
		return nil
	}))
}
