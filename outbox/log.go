package outbox

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

func (c *Consumer) eventLog(m *Message) *slog.Logger {
	return c.opt.Log.With("consumer", c.opt.Name, "event_id", m.ID.String(), "event_type", m.Type,
		"aggregate", m.AggregateType+" "+m.AggregateID, "version", m.Version)
}

// logResult logs an event that was parked, released, ignored, or skipped because another event had its version.
func (c *Consumer) logResult(r *Result) {
	m := &r.Message
	switch {
	case r.Outcome == Applied && r.Released:
		c.eventLog(m).Info("parked event applied")
	case r.Outcome == Ignored && r.Reason == Unhandled:
		c.eventLog(m).Warn("parked event ignored: no instance has a handler for its type any longer")
	case r.Outcome == Ignored && c.noteIgnoredType(m.Type):
		c.eventLog(m).Warn("events of this type are ignored, because it has no handler")
	case r.Outcome == Stale && c.storesID(m):
		c.eventLog(m).Warn("event skipped: its aggregate is already at this version or a later one", "aggregate_at", r.Position,
			"hint", "if the record's key is not the aggregate's id, as with a tenant, use IgnoreVersions; "+
				splitHint+"; otherwise give each event of an aggregate a unique version, or none; "+
				"if two databases have aggregates with the same id, each needs its own topic, group and consumer name")
	case r.Outcome == Parked || r.Outcome == Held || r.Outcome == TooOld:
		c.logParked(r)
	}
}

// maxIgnoredTypes limits the types that are logged, because a producer may put anything into that header.
const maxIgnoredTypes = 1000

// noteIgnoredType remembers an ignored event's type, and reports whether it is to be logged.
func (c *Consumer) noteIgnoredType(eventType string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ignoredTypes[eventType] || len(c.ignoredTypes) == maxIgnoredTypes {
		return false
	}
	c.ignoredTypes[eventType] = true
	return true
}

func (c *Consumer) logParked(r *Result) {
	log := c.eventLog(&r.Message)
	if r.Reason == Gap {
		log = log.With("awaits_version", r.Position+1)
	}
	if !r.Since.IsZero() {
		log = log.With("since", r.Since)
	}
	if r.Err != nil {
		log = log.With("err", r.Err)
	}
	hint := parkedHints[r.Reason]
	if errors.Is(r.Err, errReused) {
		hint = "the writer repeated a command or reused an event id: " +
			"compare the two events, and call Consumer.Resume if this one is not a duplicate"
	}
	log.Warn("event parked", "reason", string(r.Reason), "hint", hint)
	if r.Reason == Gap && r.Position == 0 && r.Since.IsZero() && c.opt.FirstVersion == FirstOne {
		c.missingFirst.Do(func() {
			log.Warn("an aggregate's first version has not arrived; further such aggregates are logged only as parked events",
				"hint", "a late first version needs no action. "+midHistoryHint+", let the consumer catch up, and call the SQL function continue_at_first: "+
					"see docs/reference/consumer-repairs.md#events-from-before-the-consumers-first-start")
		})
	}
}

// midHistoryHint is the remedy for a group that will never read its aggregates' first versions.
const midHistoryHint = "If the group took over from another client, started late, or has aggregates older than the outbox, set FirstVersion to FirstAny"

// logWhenSlow logs the event after slowAfter, unless the returned timer is stopped first.
func (c *Consumer) logWhenSlow(ctx context.Context, m *Message) *time.Timer {
	return time.AfterFunc(c.slowAfter, func() {
		c.eventLog(m).WarnContext(ctx, "event processing is taking a long time",
			"topic", m.Topic, "partition", m.Partition, "offset", m.Offset, "after", c.slowAfter,
			"hint", "the handler has not returned or is waiting for a lock: check pg_blocking_pids(pid). "+
				"A handler that queries the consumer's own pool can deadlock, so use tx or a second pool")
	})
}

// splitHint names a cause of both stale events and version gaps.
const splitHint = "if an aggregate's events are spread over topics, as with a topic for each event type, " +
	"they have no order: route them to one topic, or use IgnoreVersions"

var parkedHints = map[Reason]string{
	Gap: "the event is applied automatically when the missing version arrives; " +
		"if that version is from before this consumer's first start, an earlier client may have applied it, so check its effect first; " +
		"if it was lost, publish it again (see ContinueAt for the last resort); " + splitHint,
	Failed:    "fix the handler; the event is retried automatically",
	Crash:     "fix the handler, then call Consumer.Resume, or retry_events with the event's id; the event is not retried automatically",
	Behind:    "the event is applied automatically after the earlier events of its aggregate",
	Unhandled: "an instance with a handler for its type applies the event; without one, it is ignored after five minutes",
	Age:       "the event is too old to deduplicate: call Consumer.Resume if it has not been applied yet",
}
