package quarantine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// Index recognizes the events that are or were in quarantine when the stream or a table brings them again. The Starter
// fills it, and from then on only the pump's goroutine uses it.
type Index struct {
	env
	sink       Sink
	translator route.Translator
	polls      bool
	reuse      sink.Reuse
	arrivals   *arrivals
	tableRead  *atomic.Bool // see ExpectTableRows; it outlives the term

	commitTimes      map[checkpoint.Position][]time.Time // of the entries at each position
	decisions        Decisions
	fromTable        map[[16]byte]bool           // digests of decided events that have no position
	namedFromTable   map[checkpoint.KeyName]bool // the same events by table and id
	lostReplacements map[string][]sink.Replaced  // by event id; see TakeReplaced
	unread           waitingKeys                 // set only for the backfill that passes waiting topics
	repairedTook     time.Duration               // see repairedBudget
}

func (x *Index) loadDecisions(entries *checkpoint.InQuarantine) {
	x.decisions = NewDecisions(entries, x.translator)
	x.fromTable = entries.FromTable
	x.namedFromTable = entries.NamedFromTable
}

// ReplayOver drops what only the replay needs.
func (x *Index) ReplayOver() {
	x.lostReplacements = nil
	x.fromTable = nil
	x.namedFromTable = nil
	x.tableRead.Store(false)
}

// Handled reports whether the event at a position is or was in quarantine. Such an event comes again if the slot
// is older. After a restore another event can have the same position, and its commit time tells it apart.
func (x *Index) Handled(t *decoder.Transaction, ordinal uint32) bool {
	if len(x.commitTimes) == 0 {
		return false
	}
	timed := !x.polls && t.XID != 0 // polled rows and messages outside a transaction have the time of their session
	for _, committed := range x.commitTimes[checkpoint.Position{Commit: t.CommitLSN, Ordinal: ordinal}] {
		if !timed || committed.IsZero() || stored.SameCommitTime(committed, t.CommitTime) {
			return true
		}
	}
	return false
}

// MayBeDecided reports whether an operator may have decided on a streamed event whose position the quarantine does not
// know. A snapshot or backfill may have brought it first, and a polled row comes again if its mark is removed. isRow
// means that r is a row that yielded no record.
func (x *Index) MayBeDecided(r *sink.Record, isRow bool) bool {
	if x.polls && !x.reuse.Affects(r) {
		return true
	}
	if len(x.fromTable) == 0 {
		return false
	}
	name := eventName(x.translator, r, isRow)
	return x.fromTable[digest(r, isRow)] || x.idsVary() && x.namedFromTable[checkpoint.NameOf(name.Table, []byte(name.ID))]
}

// ApplyDecision applies an operator's decision to a row's event. r becomes what was published in its place, and publish
// is false if nothing was. An *event.Reject means that it is unclear whether the decision was about this row.
func (x *Index) ApplyDecision(ctx context.Context, c *decoder.Change, r *sink.Record, isRow bool) (publish, replaced bool, err error) {
	if x.decisions.Empty() {
		return true, false, nil
	}
	name := eventName(x.translator, r, isRow)
	var subject Row
	if isRow {
		subject = x.decisions.RejectedRow(name, c, digest(r, true))
	} else {
		subject = x.decisions.Row(name, c, r)
	}
	subject.MayBeNew = x.polls
	subject.ReusedID = x.reuse.Affects(r)
	decision, err := x.decisions.Lookup(ctx, timedStore{x.opt.Store}, subject)
	if decision.Dropped && subject.ReusedID && !isRow {
		err = reusedIDDoubt(name)
	}
	if err != nil || decision.Dropped {
		return false, false, err
	}
	if decision.Replacement != nil {
		replacement := x.opt.recordOf(decision.Replacement)
		replacement.Tag = r.Tag
		if !replacement.Dated { // Kafka may delete a record with an old timestamp at once
			replacement.Time = r.Time
		}
		*r = *replacement
	}
	return true, decision.Replacement != nil, nil
}

// Allowed returns an error if the configuration forbids the topic of a replacement.
func (x *Index) Allowed(topic string) error { return x.opt.checkTopic(topic) }

// timedStore bounds each query of a lookup. Most lookups need none.
type timedStore struct{ store Store }

func (s timedStore) Changed(ctx context.Context, id int64) (*checkpoint.Quarantined, error) {
	return queryStore(ctx, s.store.Changed, id)
}

func (s timedStore) PayloadSum(ctx context.Context, id int64) ([]byte, error) {
	return queryStore(ctx, s.store.PayloadSum, id)
}

func (s timedStore) Payload(ctx context.Context, id int64) ([]byte, error) {
	return queryStore(ctx, s.store.Payload, id)
}
