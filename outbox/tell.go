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
		log.Warn("event passed over: its aggregate has had another event of this version, or a later one", "aggregate_at", r.Position,
			"hint", "the writer gives each event of an aggregate a version of its own, or none; "+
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
			hint = "the writer repeated a command, or gave two events one id: resume the event if it shall have its effect, or discard it"
		}
		log.Warn("event parked", "reason", string(r.Reason), "hint", hint)
	}
}

// ways say what becomes of a parked event, and what an operator can do.
var ways = map[Reason]string{
	Gap:    "it follows by itself when the missing version has come; if that is lost, publish it again, or go on without it (ContinueAt)",
	Failed: "it is tried again by itself; mend the handler, or discard the event",
	Crash:  "it is not tried again by itself: mend the handler, and then call Consumer.Resume; or discard the event",
	Behind: "it follows by itself when the events before it are applied",
	Age:    "nobody knows whether it was applied before: resume or discard it",
}
