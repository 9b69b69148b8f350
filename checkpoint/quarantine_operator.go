package checkpoint

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Selection selects among the events that are refused or wait for their topic. The zero value selects all of them. The
// events that they block follow by themselves.
type Selection struct {
	Numbers []int64
	Topic   *string // an empty name selects the events without a topic
	Reason  string
	After   int64 // only events with a higher ID
}

// bind is the function bind with the parameters of a selection in a slot.
func (s *Selection) bind(name, slot string, more args) query {
	a := args{"slot": slot, "numbers": s.Numbers, "topic": s.Topic, "reason": s.Reason, "after": s.After}
	maps.Copy(a, more)
	return bind(name, a)
}

// ListQuarantined returns the selected events without their values, the oldest first.
func ListQuarantined(ctx context.Context, db Executor, slot string, s Selection, limit int) ([]Quarantined, error) {
	return readEvents(ctx, db, s.bind("listSelectedEvents", slot, args{"limit": limit}))
}

// ListWithHeld is ListQuarantined, including the events that the selected ones block.
func ListWithHeld(ctx context.Context, db Executor, slot string, s Selection, limit int) ([]Quarantined, error) {
	return readEvents(ctx, db, s.bind("listSelectedAndBlockedEvents", slot, args{"limit": limit}))
}

// OpenQuarantined returns the oldest open events without their values.
func OpenQuarantined(ctx context.Context, db Executor, slot string, limit int) ([]Quarantined, error) {
	return readEvents(ctx, db, bind("listOpenEvents", args{"slot": slot, "limit": limit}))
}

// FindQuarantined returns the open, discarded and replaced events that have one of the ids or keys, without their values.
func FindQuarantined(ctx context.Context, db Executor, slot string, eventIDs []string, keys [][]byte, limit int) ([]Quarantined, error) {
	return readEvents(ctx, db, bind("findEvents", args{"slot": slot, "event_ids": eventIDs, "keys": keys, "limit": limit}))
}

// ReadQuarantined returns the event with a number, in any state, or nil.
func ReadQuarantined(ctx context.Context, db Executor, slot string, number int64) (*Quarantined, error) {
	return first(readEvents(ctx, db, bind("readEventByNumber", args{"slot": slot, "number": number})))
}

// BlockingEvent returns, without its value, the oldest open event with an ID below before that blocks a key, or nil.
func BlockingEvent(ctx context.Context, db Executor, slot, topic string, key []byte, before int64) (*Quarantined, error) {
	return first(readEvents(ctx, db, bind("findBlockingEvent", args{"slot": slot, "topic": topic, "key": key, "before": before})))
}

// HeldBy returns the number of the oldest refused event that blocks q, or 0 if none does any more.
func HeldBy(ctx context.Context, db Executor, slot string, q *Quarantined) (number int64, err error) {
	return one[int64](ctx, db, bind("findBlocker", args{"slot": slot, "topic": q.Topic, "key": q.Key, "id": q.ID}))
}

// CountBehind counts the events that q blocks.
func CountBehind(ctx context.Context, db Executor, slot string, q *Quarantined) (n int64, err error) {
	return one[int64](ctx, db, bind("countBlockedBy", args{"slot": slot, "topic": q.Topic, "key": q.Key, "id": q.ID}))
}

// CountQuarantined counts the selected events, and those that they block.
func CountQuarantined(ctx context.Context, db Executor, slot string, s Selection) (events, behind int64, err error) {
	n, err := one[struct{ Events, Behind int64 }](ctx, db, s.bind("countSelected", slot, nil))
	return n.Events, n.Behind, err
}

// CountDiscarded counts the discarded and NewerInKafka events that Retry would revive, and returns their topics.
func CountDiscarded(ctx context.Context, conn *pgx.Conn, slot string, s Selection) (n int64, topics []string, err error) {
	row, err := one[struct {
		Events int64
		Topics []string
	}](ctx, conn, s.bind("countRevivable", slot, nil))
	return row.Events, row.Topics, err
}

// IsBeingTried reports whether a relay is publishing an event, or was when it stopped. The event may still reach Kafka,
// so no command changes it.
func IsBeingTried(ctx context.Context, db Executor, slot string, q *Quarantined) (is bool, err error) {
	return one[bool](ctx, db, bind("isReleasing", args{"slot": slot, "id": q.ID}))
}

// CountBeingTried counts the selected events for which IsBeingTried holds.
func CountBeingTried(ctx context.Context, db Executor, slot string, s Selection) (n int64, err error) {
	return one[int64](ctx, db, s.bind("countSelectedReleasing", slot, nil))
}

// LateHeader is the header of an event that was revived after a discard. Its value is the time of the discard. Newer
// events of the same key may precede it.
const LateHeader = "walpost-discarded"

// Retry makes the selected events due. It also revives discarded and NewerInKafka events that are selected by number. It
// returns the numbers to pass to OutcomeOf.
func Retry(ctx context.Context, db Beginner, slot string, s Selection) (numbers []int64, err error) {
	return changeEvents(ctx, db, slot, s.bind("retryEvents", slot, nil))
}

// Discard resolves the selected events without publishing them, and returns their numbers. They stay in the table.
func Discard(ctx context.Context, db Beginner, slot string, s Selection, because string) (numbers []int64, err error) {
	return changeEvents(ctx, db, slot, s.bind("discardEvents", slot, args{"because": because}))
}

// Replacement is the new form of an event.
type Replacement struct {
	Quarantined
	SameValue bool // the stored value stays, and Value is ignored
}

// TimesReplaced counts the earlier replacements of the event, each of which has added a header.
func (r *Replacement) TimesReplaced() (times int) {
	for _, h := range r.Headers {
		if h.Name == "walpost-replaced" {
			times++
		}
	}
	return times
}

// ReplacedError reports that another command has replaced an event since it was read.
type ReplacedError struct{ Number int64 }

func (e *ReplacedError) Error() string {
	return fmt.Sprintf("another command replaced event %d concurrently", e.Number)
}

// Replace changes refused events, makes them due, and returns their numbers. Each gets a header with the SHA-256 of its
// original value. If one of them has been replaced since it was read, Replace changes none and returns a ReplacedError.
func Replace(ctx context.Context, db Beginner, slot string, list []Replacement, because string) (numbers []int64, err error) {
	times := make(map[int64]int, len(list))
	for i := range list {
		times[list[i].Number] = list[i].TimesReplaced()
	}
	change := bind("replaceEvents", args{
		"slot": slot, "because": because,
		"ids":         column(list, func(r *Replacement) int64 { return r.ID }),
		"topic":       column(list, func(r *Replacement) string { return r.Topic }),
		"partition":   column(list, func(r *Replacement) int32 { return r.Partition }),
		"key":         column(list, func(r *Replacement) []byte { return r.Key }),
		"value":       column(list, func(r *Replacement) []byte { return r.Value }),
		"new_value":   column(list, func(r *Replacement) bool { return !r.SameValue }),
		"headers":     column(list, func(r *Replacement) string { return encodeHeaders(r.Headers) }),
		"record_time": column(list, func(r *Replacement) time.Time { return storableTime(r.Time) }),
	})
	err = withQuarantineLock(ctx, db, slot, func(tx pgx.Tx) error {
		if err := CheckReplaced(ctx, tx, slot, times); err != nil {
			return err
		}
		numbers, err = changeEvents(ctx, tx, slot, change)
		return err
	})
	if err != nil {
		return nil, err
	}
	return numbers, nil
}

// CheckReplaced returns a ReplacedError if an event has been replaced more often than times has for its number.
func CheckReplaced(ctx context.Context, db Executor, slot string, times map[int64]int) error {
	numbers := slices.Collect(maps.Keys(times))
	number, err := one[int64](ctx, db, bind("findReplacedAgain", args{
		"slot": slot, "numbers": numbers, "times": column(numbers, func(n *int64) int { return times[*n] }),
	}))
	if err != nil || number == 0 {
		return err
	}
	return &ReplacedError{number}
}

// changeEvents runs a statement that returns the numbers of the events that it changes, and then makes the events due
// that these no longer block.
func changeEvents(ctx context.Context, db Beginner, slot string, change query) (numbers []int64, err error) {
	err = withQuarantineLock(ctx, db, slot, func(tx pgx.Tx) error {
		if numbers, err = all[int64](ctx, tx, change); err != nil {
			return err
		}
		return bind("scheduleUnblocked", args{"slot": slot}).exec(ctx, tx)
	})
	if err != nil {
		return nil, err
	}
	return numbers, nil
}

// BetweenTries calls change once the relay has finished trying the selected events, or after wait. It keeps the relay
// from starting another release meanwhile. left is how many events are still being tried.
func BetweenTries(ctx context.Context, db Beginner, slot string, s Selection, wait time.Duration, change func(Beginner) error) (left int64, err error) {
	err = withQuarantineLock(ctx, db, slot, func(tx pgx.Tx) (err error) {
		for deadline := time.Now().Add(wait); ; {
			if left, err = CountBeingTried(ctx, tx, slot, s); err != nil {
				return err
			}
			if left == 0 || !time.Now().Before(deadline) {
				return change(tx)
			}
			if err := retry.Wait(ctx, 200*time.Millisecond); err != nil {
				return err
			}
		}
	})
	return left, err
}

// quarantineLock names the advisory lock that an operator has while changing a slot's events. The relay never waits for it.
func quarantineLock(slot string) string { return "walpost quarantine " + slot }

// withQuarantineLock calls change in a transaction, during which the relay starts no release.
func withQuarantineLock(ctx context.Context, db Beginner, slot string, change func(pgx.Tx) error) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if _, err := tx.Exec(ctx, bind("prepareOperatorChange", nil).sql()); err != nil {
		return err
	}
	if err := bind("lockQuarantine", args{"lock": quarantineLock(slot)}).plainErrors().exec(ctx, tx); err != nil {
		if pg.IsLocked(err) && tx.Rollback(ctx) == nil {
			return nameLockHolder(ctx, db, slot, err)
		}
		return err
	}
	if err := change(tx); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// nameLockHolder adds to a lock timeout the session that has the quarantine's lock, if it can be found.
func nameLockHolder(ctx context.Context, db Beginner, slot string, timeout error) error {
	tx, err := db.Begin(ctx)
	if err != nil {
		return timeout
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	who, hint := pg.Holder(ctx, tx, quarantineLock(slot))
	if who == "" {
		return timeout
	}
	return &pg.Error{Text: "another session is modifying quarantined events: " + who, Fix: problem.Plain(hint), Err: timeout}
}

// Outcome counts what has become of retried events.
type Outcome struct {
	Published, Waiting, Refused int
	Untried                     int             // those of Refused that were not even sent
	Behind                      int             // those of Refused that are only blocked
	Discarded                   int             // by another operator
	Latest                      *stored.Failure // the obstacle of one of Untried, or else the refusal of one of Refused
}

// OutcomeOf returns what has become of events. It takes numbers, because IDs can change. An event that is neither open nor
// discarded counts as published.
func OutcomeOf(ctx context.Context, db Executor, slot string, numbers []int64) (o Outcome, err error) {
	row, err := one[struct{ Outcome }](ctx, db, bind("readOutcome", args{"slot": slot, "numbers": numbers}))
	if err != nil {
		return o, err
	}
	row.Published = len(numbers) - row.Waiting - row.Refused - row.Discarded
	return row.Outcome, nil
}
