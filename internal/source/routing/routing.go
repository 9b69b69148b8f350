package routing

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Watcher compares the routing of one relay with the recorded one.
type Watcher struct {
	Config      *config.Config
	Translation *rows.Translation
	Connector   *rows.Translation // nil without a connector's file
	Hosts       *pg.Hosts
	Store       *checkpoint.Store
	Kafka       *sink.Kafka
	Application string // application_name
	Snapshot    func() relay.Snapshot
	Changed     func() // called after a routing is recorded
	Log         *zap.Logger

	otherRouting atomic.Pointer[problem.Error]
}

// routing has the probes, settings and partition counts that show where events go. Names and values are stored.
type routing map[string]string

const routingTimeout = 5 * time.Second

// changesFrom describes the values that differ from before. A new name is no change, so neither is a new topic, a
// new table or an upgrade.
func (r routing) changesFrom(before routing) (changes []string) {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		old, known := before[name]
		// A renamed column has one name per line.
		if known && !slices.ContainsFunc(strings.Split(old, "\n"), func(v string) bool { return slices.Contains(strings.Split(r[name], "\n"), v) }) {
			changes = append(changes, fmt.Sprintf("%s from %s to %s", name, firstValue(old), firstValue(r[name])))
		}
	}
	return changes
}

// firstValue returns the first line of a stored value. It adds no quotes, because those can be part of a key.
func firstValue(value string) string {
	first, _, _ := strings.Cut(value, "\n")
	return cmp.Or(first, "none")
}

// configuredRouting returns the settings, which are all that earlier releases store and compare.
func (w *Watcher) configuredRouting() routing {
	cfg := w.Config
	r := routing{"kafka.partitioner": cfg.Kafka.Partitioner}
	if w.Connector != nil {
		maps.Copy(r, w.Connector.Routing)
		return r
	}
	r["topic"] = cfg.Routing()
	r[topicRegex] = defaultTopicRegex // own settings route like a connector without these two
	r[routingTransforms] = ""
	for _, t := range cfg.Postgres.Tables {
		r["columns.partition of "+t.String()] = t.Columns.Partition
		for key, column := range map[string]string{"aggregate_type": t.Columns.AggregateType, "aggregate_id": t.Columns.AggregateID} {
			if column != "" {
				r["columns."+key+" of "+t.String()] = column
			}
		}
	}
	return r
}

// Run records the routing while this instance publishes, and compares it with the recorded one while it is
// a standby. It begins after the relay's start, and sends no statement while an active relay's routing is unchanged.
func (w *Watcher) Run(ctx context.Context) {
	var (
		recorded         routing      // nil: not read since this instance became active
		probed           []slot.Table // the tables at the last record
		holder           int32        // the active relay's WAL sender
		waited, failures uint         // seconds; a statement is sent at each power of two
	)
	for retry.Wait(ctx, time.Second) == nil {
		var err error
		switch s := w.Snapshot(); {
		case s.Reason == string(relay.WaitingForSlot):
			if s.Slot != nil && s.Slot.ActivePID != nil && *s.Slot.ActivePID != holder {
				holder, waited = *s.Slot.ActivePID, 0
			}
			if recorded, waited = nil, waited+1; bits.OnesCount(waited) == 1 {
				err = w.compareRouting(ctx)
			}
		case !s.SlotStreaming || !s.Ready && s.EventsPublished == 0:
			recorded = nil
		default:
			w.otherRouting.Store(nil)
			if waited, failures = 0, failures+1; bits.OnesCount(failures) == 1 {
				if tables := w.Translation.Current(); !slices.Equal(tables, probed) {
					probed = tables
					recorded = nil
				}
				if recorded, err = w.recordRouting(ctx, s.Instance, recorded, probed); err == nil {
					failures = 0
				}
			}
		}
		if err != nil {
			w.Log.Debug("cannot check for a change of routing", zap.Error(err))
		}
	}
}

// recordRouting writes what recorded lacks, and returns the result. It probes the tables only if recorded is nil.
func (w *Watcher) recordRouting(ctx context.Context, instance string, recorded routing, tables []slot.Table) (_ routing, err error) {
	ctx, cancel := context.WithTimeout(ctx, routingTimeout)
	defer cancel()
	current := routing{}
	var changes []string
	if recorded == nil {
		if recorded, err = w.Store.Routing(ctx); err != nil {
			return nil, err
		}
		if current, changes, err = w.probeRouting(ctx, recorded, tables); err != nil {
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
	w.noteKeptEvents(ctx, unchecked, current)
	maps.Copy(current, counts)
	maps.DeleteFunc(current, func(name, value string) bool {
		old, known := recorded[name]
		return known && old == value
	})
	if len(current) == 0 {
		return recorded, nil
	}
	if err := w.Store.LogRouting(ctx, instance, current, append(changes, counts.changesFrom(recorded)...)); err != nil {
		return nil, err
	}
	w.Changed() // the routing has changed, or there is a new topic
	maps.Copy(recorded, current)
	return recorded, nil
}

// noteKeptEvents adds the topics that keep their events to r, so that a later switch to compaction is recognized as one.
func (w *Watcher) noteKeptEvents(ctx context.Context, topics []string, r routing) {
	ctx, cancel := context.WithTimeout(ctx, routingTimeout/2)
	defer cancel()
	settings, _ := client.Of(w.Kafka).TopicSettings(ctx, topics) // without them, a switch is a ticket and not a page
	for topic, s := range settings {
		if !s.Compacts() && !s.ExpiresSoon() {
			r[stored.KeptEventsPrefix+topic] = "true"
		}
	}
}

// compareRouting warns if a takeover by this standby would change the routing. The standby stays ready, or a
// rolling update could never make such a change.
func (w *Watcher) compareRouting(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, routingTimeout)
	defer cancel()
	active, err := w.Store.Routing(ctx)
	if err != nil {
		return err
	}
	_, changes, err := w.probeRouting(ctx, active, w.Translation.Current())
	if err != nil {
		return err
	}
	var differs *problem.Error
	if len(changes) > 0 {
		differs = &problem.Error{
			Text:     "a takeover by standby instance " + health.InstanceID(w.Application) + " would change " + health.FirstNames(changes),
			HintText: `correct that instance's configuration; if the change is intended, announce it with "walpost maintenance start --reason WHY"`,
		}
	}
	if w.otherRouting.Swap(differs) == nil && differs != nil {
		w.Log.Warn("this standby routes events differently from the active relay", zap.Error(differs), zap.String("hint", differs.HintText))
	}
	return nil
}

func (w *Watcher) Differs() error {
	if differs := w.otherRouting.Load(); differs != nil {
		return differs
	}
	return nil
}
