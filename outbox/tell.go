package outbox

import "errors"

// tell logs what an operator has to know: events that are parked, and events that have no
// effect because another event had their version.
func (c *Consumer) tell(r *Result) {
	if r.Outcome == Applied && !r.Released || r.Outcome == Duplicate {
		return // nearly all events: to make their logger would cost microseconds
	}
	m := &r.Message
	log := c.opt.Log.With("consumer", c.opt.Name, "event_id", m.ID.String(), "event_type", m.Type,
		"aggregate", m.AggregateType+" "+m.AggregateID, "version", m.Version)
	switch {
	case r.Outcome == Applied && r.Released:
		log.Info("parked event applied")
	case r.Outcome == Stale && c.byID(m):
		log.Warn("event skipped: its aggregate is already at this version or a later one", "aggregate_at", r.Position,
			"hint", splitHint+"; otherwise give each event of an aggregate a unique version, or none; "+
				"if two databases have aggregates with the same id, each needs its own topic, group and consumer name")
	case r.Outcome == Parked || r.Outcome == Held || r.Outcome == TooOld:
		if r.Reason == Gap {
			log = log.With("awaits_version", r.Position+1)
		}
		if !r.Since.IsZero() {
			log = log.With("since", r.Since)
		}
		if r.Err != nil {
			log = log.With("err", r.Err)
		}
		hint := ways[r.Reason]
		if errors.Is(r.Err, errReused) {
			hint = "the writer repeated a command or reused an event id: compare the two events, and call Consumer.Resume if this one is not a duplicate"
		}
		log.Warn("event parked", "reason", string(r.Reason), "hint", hint)
	}
}

// splitHint names a cause of both stale events and version gaps.
const splitHint = "if an aggregate's events are spread over topics, as with a topic for each event type, " +
	"they have no order: route them to one topic, or use IgnoreVersions"

// ways say what becomes of a parked event, and what an operator can do.
var ways = map[Reason]string{
	Gap: "the event is applied automatically when the missing version arrives; if that version was lost, publish it again (see ContinueAt for the last resort); " +
		splitHint,
	Failed: "fix the handler; the event is retried automatically",
	Crash:  "fix the handler, then call Consumer.Resume; the event is not retried automatically",
	Behind: "the event is applied automatically after the earlier events of its aggregate",
	Age:    "the event is too old to deduplicate: call Consumer.Resume if it has not been applied yet",
}
