package verify

import (
	"cmp"
	"slices"
)

// tally accumulates the report of one pass.
type tally struct {
	Report
	limit        int                // of the listed findings of each kind
	replayable   map[Kind][]Finding // the oldest findings that a replay repairs, in order
	ledger       ledger
	history      history
	undetermined error // why it is unknown whether Kafka had some of the missing events
}

func newTally(opt *Options, inv *inventory) *tally {
	report := Report{
		From: inv.window.from, To: inv.window.to, Later: inv.rows.afterWindow,
		Records: inv.records.entries.count, Other: inv.records.ignored, Trusted: opt.Trusted, LeftOut: opt.LeftOut, NewerTopics: opt.NewerTopics,
		SearchPending: opt.SearchPending,
	}
	return &tally{Report: report, limit: opt.Limit, replayable: make(map[Kind][]Finding), ledger: inv.ledger.clone(), history: inv.records.history}
}

// apply reports a final verdict on the subject that f describes.
func (t *tally) apply(v verdict, f Finding) {
	switch v.action {
	case reportFinding:
		f.Kind = v.kind
		t.add(f)
	case reportUnproven:
		f.Kind = Unproven
		f.Why = v.why
		t.addUnproven(f)
	case reportSettled:
		t.settle(v.what, v.by, v.reason)
	case reportError:
		t.undetermined = v.err
	}
}

func (t *tally) countEvent(id uint64) {
	t.Events++
	t.Fingerprint += id
}

func (t *tally) countDeleted(c checksum) {
	t.Events += c.events
	t.Deleted += c.events
	t.Fingerprint += uint64(c.sum)
}

// count changes the number of findings of a kind. Counts has only positive numbers.
func (t *tally) count(kind Kind, n int64) {
	switch {
	case t.Counts[kind]+n <= 0:
		delete(t.Counts, kind)
	case t.Counts == nil:
		t.Counts = map[Kind]int64{kind: n}
	default:
		t.Counts[kind] += n
	}
}

func (t *tally) add(f Finding) {
	t.count(f.Kind, 1)
	if f.Kind.Replays() {
		t.keepIfOldest(f)
	} else if t.Counts[f.Kind] <= int64(t.limit) {
		t.Findings = append(t.Findings, f)
	}
}

func (t *tally) keepIfOldest(f Finding) {
	list := t.replayable[f.Kind]
	most := max(t.limit, MostReplayed)
	if at, _ := slices.BinarySearchFunc(list, f, compareAge); at < most {
		t.replayable[f.Kind] = slices.Insert(list[:min(len(list), most-1)], at, f)
	}
}

// addUnproven counts f.Deleted rows, and keeps one finding for each reason.
func (t *tally) addUnproven(f Finding) {
	t.count(Unproven, f.Deleted)
	for i := range t.Findings {
		if merged := &t.Findings[i]; merged.Why == f.Why {
			merged.Deleted += f.Deleted
			merged.Events += f.Events
			if f.Time.Before(merged.Time) {
				merged.Time = f.Time
			}
			if f.Until.After(merged.Until) {
				merged.Until = f.Until
			}
			return
		}
	}
	t.Findings = append(t.Findings, f)
}

func (t *tally) addLate(f Finding, firstOfAggregate bool) {
	t.count(Late, 1)
	if firstOfAggregate {
		t.LateAggregates++
		if t.LateAggregates <= int64(t.limit) {
			t.Findings = append(t.Findings, f)
		}
	}
}

func (t *tally) addSample(kind Kind, s sample) {
	for _, f := range s.first {
		t.add(f)
	}
	t.count(kind, s.count-int64(len(s.first)))
}

// settle counts an event whose difference has a legitimate reason.
func (t *tally) settle(what, by, reason string) {
	for i := range t.Settled {
		if s := &t.Settled[i]; s.What == what && s.By == by && s.Reason == reason {
			s.Events++
			return
		}
	}
	t.Settled = append(t.Settled, Settled{what, by, reason, 1})
}

// listReplayable lists the findings that a replay repairs. The oldest come first, so that successive replays keep the order.
func (t *tally) listReplayable() {
	var all []Finding
	for _, kind := range Kinds {
		list := t.replayable[kind]
		all = append(all, list...)
		t.Findings = append(t.Findings, list[:min(len(list), t.limit)]...)
	}
	slices.SortStableFunc(all, compareAge)
	for _, f := range all[:min(len(all), MostReplayed)] {
		if !slices.Contains(t.Replay, f.ID) { // an event can have several wrong records
			t.Replay = append(t.Replay, f.ID)
		}
		t.Overwrite = t.Overwrite || f.Last
	}
	t.Overwrite = t.Overwrite && len(t.replayable) == 1 // findings of other kinds may be old events of their keys
}

// finish returns the report, with the worst findings first.
func (t *tally) finish() *Report {
	t.HistoryEnd = t.history.end()
	slices.SortStableFunc(t.Findings, func(a, b Finding) int {
		// checkOrder follows the keys' hashes, which differ in each process.
		inHashOrder := a.Kind == WrongPartition || a.Kind == OutOfOrder || a.Kind == Late
		if a.Kind != b.Kind || !inHashOrder {
			return slices.Index(Kinds, a.Kind) - slices.Index(Kinds, b.Kind)
		}
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return new(t.Report)
}

// sample counts findings that are not yet reported, and keeps the first ones.
type sample struct {
	first []Finding
	count int64
}

func (s *sample) add(f Finding, limit int) {
	s.count++
	if len(s.first) < limit {
		s.first = append(s.first, f)
	}
}
