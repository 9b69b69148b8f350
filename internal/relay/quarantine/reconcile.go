package quarantine

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// plan is what a term's start does with the entries. An open entry that it neither finds nor marks keeps waiting.
type plan struct {
	// Each entry of an interrupted release is in one of these.
	published  []int64
	unreleased []int64                  // to be released again at once
	oversized  []checkpoint.Quarantined // rows that may have killed the relay, and wait for an operator; see tooLarge

	found         []int64                // open entries that are in Kafka although no release was recorded
	overtaken     []checkpoint.Overtaken // see findOvertaken
	resendAfter   missingEntries         // later events of these keys are sent even if Kafka has them
	openAtStart   map[[16]byte]int64     // see arrivalOrder
	needsReorder  bool                   // see mayBeOutOfOrder
	changesGroups bool                   // the blocked groups and the decisions must be read again
}

func (p plan) changesEntries() bool {
	return p.changesGroups || len(p.unreleased) > 0 || len(p.oversized) > 0
}

// reconcile decides which entries were published. It is a pure function.
func reconcile(entries *checkpoint.InQuarantine, f kafkaFacts) plan {
	p := plan{overtaken: findOvertaken(entries, f), openAtStart: make(map[[16]byte]int64, len(entries.Open))}
	for id, sum := range f.repaired {
		p.openAtStart[sum] = id
	}
	for _, e := range entries.Open {
		p.openAtStart[e.Digest] = e.ID
	}
	f.delivered = deliveredInOrder(entries, f)
	missing := missingEntries{}
	for _, e := range entries.Releasing {
		if missing.judge(e.Unpublished(), f) {
			p.published = append(p.published, e.ID)
			continue
		}
		p.openAtStart[e.Digest] = e.ID
		if tooLarge(&e) {
			e.Refusal = afterExit(e.Refusal)
			e.RetryAt = time.Time{}
			p.oversized = append(p.oversized, e)
		} else {
			p.unreleased = append(p.unreleased, e.ID)
		}
	}
	for _, e := range entries.Open {
		if missing.judge(e, f) {
			p.found = append(p.found, e.ID)
		}
	}
	// After a restore, or a backfill that has passed a waiting topic, events from the stream must follow the missing entries
	// too. Otherwise Kafka has newer events because an operator let them pass, or because the configuration gives them another key.
	if f.restored() || hasWaitingTopic(entries) {
		p.resendAfter = missing
	}
	p.needsReorder = mayBeOutOfOrder(f.orderedEntries(entries))
	p.changesGroups = len(p.published)+len(p.found)+len(f.replaced) > 0
	return p
}

func hasWaitingTopic(entries *checkpoint.InQuarantine) bool {
	return slices.ContainsFunc(entries.Groups, func(g checkpoint.Group) bool { return g.All })
}

// deliveredInOrder returns f.delivered without the keys whose last delivered entry is superseded. Those entries are
// released again, so that the newest comes last.
func deliveredInOrder(entries *checkpoint.InQuarantine, f kafkaFacts) map[int64]bool {
	ordered := f.orderedEntries(entries)
	superseded := make(map[checkpoint.KeyName]bool)
	for _, e := range ordered {
		if f.delivered[e.ID] {
			superseded[e.Key] = f.superseded[e.Digest]
		}
	}
	delivered := maps.Clone(f.delivered)
	for _, e := range ordered {
		if superseded[e.Key] {
			delete(delivered, e.ID)
		}
	}
	return delivered
}

// mayBeOutOfOrder reports whether a key's entries are not in commit order, or may not be after the stream's replay. The stream
// can bring an event whose row is deleted, and then give their positions to newer entries that came from the table.
func mayBeOutOfOrder(ordered []checkpoint.Unpublished) bool {
	previous := make(map[checkpoint.KeyName]checkpoint.Position)
	for _, e := range ordered {
		if e.At.Commit == 0 || e.At.Compare(previous[e.Key]) < 0 {
			return true
		}
		previous[e.Key] = e.At
	}
	return false
}

// unorderedKey is the key of the entries that have no order, such as those without a topic.
var unorderedKey = checkpoint.NameOf("", nil)

// isUnasked reports whether an entry is a logical message that the configuration does not ask for.
func (f kafkaFacts) isUnasked(e checkpoint.Unpublished) bool { return e.NoTable && !f.messages }

// missingEntries has the keys with an entry that is still to be published, and the first position of such an entry.
type missingEntries map[checkpoint.KeyName]checkpoint.Position

// judge reports whether the next entry of a key counts as published, and records it if it is missing.
//
// After an entry that Kafka lacks, no later one of its key counts: a compacted topic may have lost only the older
// event, and the newest must come last. The same holds after a refused entry, which is sent once Kafka accepts it.
func (m missingEntries) judge(e checkpoint.Unpublished, f kafkaFacts) (published bool) {
	first, followsMissing := m[e.Key]
	switch {
	case f.obsolete[e.ID]:
	case f.delivered[e.ID] && !followsMissing:
		return true
	case e.Key == unorderedKey || first.Commit > 0:
	case f.isUnasked(e): // events from the stream do not wait for it
		m[e.Key] = checkpoint.Position{}
	default:
		m[e.Key] = e.At
	}
	return false
}

// precede reports whether a missing entry has a record's key and is older than the record.
func (m missingEntries) precede(r *sink.Record) bool {
	first := m[checkpoint.NameOf(r.Topic, r.Key)]
	return first.Commit > 0 && first.Compare(positionOf(r)) < 0
}

// findOvertaken returns the entries that Kafka lacks although it has newer events of their keys. A restored database
// may have lost an operator's discard, and a retry would then publish the unwanted event last. Kafka cannot prove a
// discard, so the operator is asked again.
//
// The case is certain if the newer event has an entry. Otherwise only the record's time shows it, which can mislead.
// So the time counts only after a sign of a restore, and only for a key's first entry, if that came from the stream:
// rows from a table all have the time at which they were read.
func findOvertaken(entries *checkpoint.InQuarantine, f kafkaFacts) (list []checkpoint.Overtaken) {
	if len(f.delivered)+len(f.newestOther) == 0 {
		return nil
	}
	ordered := f.orderedEntries(entries)
	lastDelivered := make(map[checkpoint.KeyName]int64)
	for _, e := range ordered {
		if f.delivered[e.ID] {
			lastDelivered[e.Key] = e.ID
		}
	}
	others := maps.Clone(f.newestOther)
	for _, e := range ordered {
		if f.delivered[e.ID] || f.obsolete[e.ID] {
			continue
		}
		newest, hasOther := others[e.Key]
		delete(others, e.Key)
		fromStream := e.At.Commit > 0 // newer events can pass a backfilled one without any discard
		switch {
		case e.ID < lastDelivered[e.Key] && (fromStream || f.wentBackAt > 0):
			list = append(list, checkpoint.Overtaken{ID: e.ID})
		case hasOther && fromStream && e.At.Commit < f.wentBackAt:
			list = append(list, checkpoint.Overtaken{ID: e.ID, By: newest})
		}
	}
	return list
}

// orderedEntries returns the entries that block later events of their keys, oldest first.
func (f kafkaFacts) orderedEntries(entries *checkpoint.InQuarantine) []checkpoint.Unpublished {
	all := slices.Clone(entries.Open)
	for i := range entries.Releasing {
		all = append(all, entries.Releasing[i].Unpublished())
	}
	slices.SortFunc(all, func(a, b checkpoint.Unpublished) int { return cmp.Compare(a.ID, b.ID) })
	return slices.DeleteFunc(all, func(e checkpoint.Unpublished) bool { return e.Key == unorderedKey || f.isUnasked(e) })
}
