package quarantine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// ErrFull reports that the quarantine takes no more events.
var ErrFull = errors.New("the quarantine is full")

// fullError returns ErrFull with the quarantine's size and a hint. While a table's rows are being published, nothing
// is released, because those rows are older than the quarantined events.
func fullError(events, bytes int64, publishingTable bool) error {
	const raise = "raise quarantine.max_events and quarantine.max_bytes, and restart"
	hint := problem.Do("fix the causes that %q shows and run %q", walpost.QuarantineList, walpost.Retry).Or("or %s", raise)
	if publishingTable {
		hint = problem.Plain(raise).
			Then("Fixing the causes does not free space yet, because the relay is still publishing the table's older rows")
	}
	return problem.WithHint(fmt.Errorf("%w: %d events with %d bytes", ErrFull, events, bytes), hint)
}

// Refuse hands the sink a row that makes no record, to be quarantined for this cause.
func (q *Keeper) Refuse(ctx context.Context, r *sink.Record, cause error) error {
	return q.sink.Refuse(ctx, r, reasonOf(cause), explained(cause))
}

// SettleTopic waits until the topic's records in flight are delivered or quarantined.
func (q *Keeper) SettleTopic(ctx context.Context, topic string) error {
	return q.sink.SettleTopic(ctx, topic)
}

// Drain makes the sink quarantine stalled records at once, because a shutdown would wait for them.
func (q *Keeper) Drain() {
	if q.on.Load() {
		q.sink.SetAside()
	}
}

// KeepBeyondLimits sets whether a full quarantine accepts events all the same.
func (q *Keeper) KeepBeyondLimits(on bool) { q.beyond.Store(on) }

// SetTableTransaction names the tracker's transaction under which a table's rows are published. Those are
// stored without a position.
func (q *Keeper) SetTableTransaction(tx uint32) { q.table.Store(tx) }

func positionOf(r *sink.Quarantined) checkpoint.Position {
	return checkpoint.Position{Commit: pglogrepl.LSN(r.Tag.Commit), Ordinal: r.Tag.Ordinal}
}

// Keep stores the events that the sink quarantines. Those of one key are stored in commit order.
func (q *Keeper) Keep(ctx context.Context, list []sink.Quarantined) error {
	if list = q.withoutUnasked(list); len(list) == 0 {
		return nil
	}
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b sink.Quarantined) int { return positionOf(&a).Compare(positionOf(&b)) })
	q.mu.Lock()
	events, bytes, there, passed := q.summary.Events+q.events, q.summary.Bytes+q.bytes, q.thereAtStart, q.passed
	atLimit := events-q.exemptEvents >= q.opt.MaxEvents || bytes-q.exemptBytes >= q.opt.MaxBytes
	q.mu.Unlock()
	releasing := q.releaseTx.Load()
	entries := make([]checkpoint.Quarantined, len(list))
	fresh, size := int64(0), int64(0)
	var stay, staying int64 // events that were to be released, and their bytes
	groupWaits, topicWaits := false, false
	for i := range list {
		in, out := &list[i], &entries[i]
		*out = checkpoint.Quarantined{
			State: checkpoint.State(in.Scope), Reason: in.Reason, Detail: in.Detail, Row: in.Row,
			Topic: in.Topic, Partition: in.Partition, Key: in.Key, Value: in.Value, Time: in.Time,
			Unplaced: q.polls && q.beyond.Load(),
		}
		out.Headers = slices.Grow(out.Headers, len(in.Headers))
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, checkpoint.Header(h))
		}
		name := q.eventName(in.Record, in.Row)
		out.EventID = name.ID
		wait := retryIn(in.Reason, 1)
		if releasing != 0 && in.Tag.Tx == releasing {
			was := &q.releaseBatch[in.Tag.Ordinal]
			out.ID, out.Committed, wait = was.ID, was.Committed, retryIn(in.Reason, was.Attempts+1)
			if in.Reason == sink.NoSuchPartition && was.Reason == in.Reason {
				wait = 5 * time.Second // an operator may have added the partition, and the sink does not know it yet
			}
			stay++
			staying += int64(was.Bytes)
			if !was.Row {
				out.Value, out.Headers = nil, nil // the store has them
			}
			groupWaits, topicWaits = true, topicWaits || out.State == checkpoint.StateTopic
			// The first event of a key that stays blocks the others.
			if key := nameOf(out.Topic, out.Key); !q.refusedKeys[key] {
				q.refusedKeys[key] = true
				if out.State == checkpoint.StateBehind { // it is not refused itself: its topic takes nothing
					out.State, out.RetryAt = checkpoint.StateRefused, q.now().Add(5*time.Second)
				}
			}
		} else {
			fresh++
			size += int64(len(in.Value))
			out.Table = name.Table
			if out.Digest = digest(in.Record, in.Row); in.Tag.Tx != q.table.Load() {
				at := positionOf(in)
				out.Commit, out.Ordinal = at.Commit, at.Ordinal
				out.Committed, out.Again = q.tracker.CommitTime(in.Tag.Tx), at.Compare(passed) < 0
				if in.Row && in.Topic != "" && !out.Again {
					passed = at // it does not wait for older events that are on their way to Kafka, and may be refused, too
				}
			}
			if out.EventID != "" {
				out.There = there[out.Digest]
			}
		}
		// RecordOf tells by these two whether the application has chosen the time. The sink may have set it again.
		switch {
		case in.Row:
		case !in.Dated && out.Committed.IsZero():
			out.Committed = in.Time
		case !in.Dated:
			out.Time = out.Committed
		default:
			out.Committed = stored.CommitTime(out.Committed, out.Time)
		}
		if out.State == checkpoint.StateTopic {
			continue // ReleaseDue retries the topic
		}
		if wait > 0 {
			out.RetryAt = q.now().Add(wait)
		}
	}
	if fresh > 0 {
		full := !q.beyond.Load() && !q.lacksOlder.Load() && atLimit // a list is stored whole, and may exceed the limits
		if q.full.Store(full); full {
			return fullError(events, bytes, q.table.Load() != 0)
		}
	}
	if err := failpoint.Fail("quarantine.before-keep"); err != nil {
		return err
	}
	q.mu.Lock()
	q.passed = passed
	for i := range entries {
		q.newestKept = max(q.newestKept, entries[i].Commit)
	}
	q.mu.Unlock()
	err := q.opt.Store.Keep(ctx, entries)
	if errors.Is(err, checkpoint.ErrTakenOver) || errors.Is(err, checkpoint.ErrGone) {
		q.term.Stop(err) // only a new session could claim a missing checkpoint, and it would wait for these events
	}
	if err == nil {
		err = q.term.NoteStandbyRow(ctx)
	}
	if err != nil {
		return err
	}
	failpoint.Hit("quarantine.after-keep")
	if groupWaits {
		q.releaseRefused.Store(true)
	}
	if topicWaits {
		q.releaseTopicHeld.Store(true)
	}
	q.mu.Lock()
	q.events += fresh + stay // published subtracts them
	q.bytes += size + staying
	for _, r := range list {
		if isUnasked(r) {
			q.unasked.add(r)
		}
	}
	q.mu.Unlock()
	return nil
}

// retryIn is the delay before an automatic retry, for reasons that a change of the topic's settings can fix. Zero
// means no retry.
func retryIn(reason string, attempts int) time.Duration {
	switch reason {
	case sink.InvalidTimestamp, sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge, sink.TopicDenied, sink.UnsupportedCompression, sink.NoSuchPartition:
		return retry.Doubled(5*time.Minute, time.Hour, attempts-1)
	}
	return 0
}

// KeptUpTo returns the commit of the newest event that this term has quarantined from the stream, or zero.
func (q *Keeper) KeptUpTo() pglogrepl.LSN {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.newestKept
}

// reasonOf returns the short, stable reason for a row that makes no record.
func reasonOf(cause error) string {
	if errors.Is(cause, checkpoint.ErrRowMissing) {
		return checkpoint.RowMissing
	}
	if reject, ok := errors.AsType[*event.Reject](cause); ok && reject.TooLarge {
		return sink.RowTooLarge
	} else if ok && reject.Unfit {
		return stored.TableUnfit
	}
	return health.NotMappable
}

// explained returns an error's text with its hint.
func explained(err error) string {
	if errors.Is(err, checkpoint.ErrRowMissing) {
		return stored.Explain(checkpoint.ErrRowMissing)
	}
	return stored.Explain(problem.WithHint(err, health.RemedyOf(err)))
}
