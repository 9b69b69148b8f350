package routing

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/slot/catalog"
)

// RecordJob returns the job that records the active relay's routing within a second of a change. It sends no statement
// while the routing is unchanged.
func (w *Watcher) RecordJob() job.Job {
	var recorded routing       // nil: not read since this instance became active
	var probed []catalog.Table // the tables at the last record
	run := func(ctx context.Context, turn *job.Turn) (_ []health.Finding, err error) {
		if tables := w.Outbox.Adopted(); turn.First || !slices.Equal(tables, probed) {
			recorded, probed = nil, tables
		}
		if s := w.Snapshot(); s.Ready || s.EventsPublished > 0 { // a relay that cannot publish has changed nothing
			recorded, err = w.recordRouting(ctx, recorded, probed)
		}
		return nil, err
	}
	return job.Job{Name: "record routing", When: job.Active, Every: time.Second, Timeout: routingTimeout, Optional: true, Run: run}
}

// recordRouting writes what recorded lacks, and returns the result. It probes the tables only if recorded is nil.
func (w *Watcher) recordRouting(ctx context.Context, recorded routing, tables []catalog.Table) (_ routing, err error) {
	found := comparison{current: routing{}}
	if recorded == nil {
		if err := w.AdmitAndRecord(ctx); err != nil { // a relay that has regained the slot may not have compared yet
			return nil, err
		}
		if recorded, err = w.Store.Routing(ctx); err != nil {
			return nil, err
		}
		if found, err = w.probeRouting(ctx, recorded, tables); err != nil {
			return nil, err
		}
	}
	counts := routing{}
	var unchecked []string
	for topic, count := range w.Kafka.PartitionCounts() {
		counts[countOf+topic] = strconv.Itoa(count)
		if _, checked := recorded[stored.KeptEventsPrefix+topic]; !checked {
			recorded[stored.KeptEventsPrefix+topic] = "" // only in memory, so that the next session checks again
			unchecked = append(unchecked, topic)
		}
	}
	w.noteKeptEvents(ctx, unchecked, found.current)
	maps.Copy(found.current, counts)
	if err := w.logRouting(ctx, recorded, found.current, append(found.changes, counts.changesFrom(recorded)...)); err != nil {
		return nil, err
	}
	return recorded, nil
}

// logRouting stores the values of current that recorded lacks, and moves them to recorded.
func (w *Watcher) logRouting(ctx context.Context, recorded, current routing, changes []string) error {
	maps.DeleteFunc(current, func(name, value string) bool {
		old, known := recorded[name]
		return known && old == value
	})
	if len(current) == 0 {
		return nil
	}
	if err := w.Store.LogRouting(ctx, diagnose.InstanceID(w.Application), current, changes); err != nil {
		return err
	}
	if len(changes) > 0 {
		w.Log.Info("the routing has changed", zap.Strings("changes", changes), zap.Stringer("hint", problem.Do("%q shows whether the change needs attention", walpost.Status)))
	}
	w.Changed() // the routing has changed, or there is a new topic
	maps.Copy(recorded, current)
	return nil
}

// noteKeptEvents adds the topics that keep their events to r, so that a later switch to compaction is recognized as one.
func (w *Watcher) noteKeptEvents(ctx context.Context, topics []string, r routing) {
	ctx, cancel := context.WithTimeout(ctx, routingTimeout/2)
	defer cancel()
	settings, _ := w.Kafka.Client().TopicSettings(ctx, topics) // without them, a switch is a ticket and not a page
	for topic, s := range settings {
		if !s.Compacts() && !s.ExpiresSoon() {
			r[stored.KeptEventsPrefix+topic] = "true"
		}
	}
}
