package relay

import (
	"context"
	"errors"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// A tenant's table can be restored from its dump while it is already published, so that its history arrives through the
// stream and not through a backfill. The first streamed row of a recreated table therefore begins a new term, whose
// deduplication scan reads the topics from their beginning.

var errMaybeRestored = errors.New("restarting the stream to search Kafka for the rows of a recreated table")

// takeRecreated reports whether the table is one of outboxes.Comparison.Recreated, and forgets it.
func (p *publication) takeRecreated(oid uint32) bool {
	_, found := p.recreated.LoadAndDelete(oid)
	return found
}

// rescan begins that term.
func (r *Relay) rescan(intake, delivery context.Context) error {
	r.log.Info(errMaybeRestored.Error())
	if err := r.current().settleAll(intake, delivery); err != nil {
		return err
	}
	r.nextTerm(nil)
	return nil
}

// wholeTopics returns the topics that this slot has written to, if the scan must read them from their beginning.
func (t *term) wholeTopics(plan *scanPlan) *dedup.Since {
	if t.kind != fromStream || t.reloaded.Load() == nil {
		return nil
	}
	topics := make(map[string]bool)
	for p := range plan.Offsets {
		topics[p.Topic] = true
	}
	return &dedup.Since{All: true, Topics: func(name string) bool { return topics[name] }}
}

// allowOlderCopies lets the records of a recreated table count although they are older than the commit that has reloaded
// their rows. Ids that are reused stay so.
func (t *term) allowOlderCopies(reuse sink.Reuse, table *catalog.Table) {
	if table == nil {
		return
	}
	if source, ok := t.opt.Translator.Lookup(table.Schema, table.Name); ok && reuse[uint32(source)] == sink.DistinctIDs {
		reuse[uint32(source)] = sink.ReloadedIDs
	}
}
