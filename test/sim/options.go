package sim

import (
	"context"
	"math"
	"net"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// This file and snapshot.go adapt the simulated world to package relay, as package wire does the real one.

// options are those of an instance's relay.
func (i *instance) options() relay.Options {
	w := i.world
	mapper, err := event.NewMapper([]event.Table{{Schema: outbox.Schema, Table: outbox.Name}})
	if err != nil {
		panic(err)
	}
	router, err := route.New(route.Options{Topic: "<aggregate_type>"})
	if err != nil {
		panic(err)
	}
	opt := relay.Options{
		SlotName: slotName, Instance: i.name, NewSink: i.newSink,
		Source: relay.Source{
			Open: i.open,
			NewMonitor: func(watcher slot.Watcher) relay.Monitor {
				i.shutdown = watcher.Shutdown
				return monitor{}
			},
		},
		Translator: route.NewRows(mapper, router), Topics: router.Reaches, Timed: true, Metrics: noMetrics{}, Log: i.logger(),
	}
	s := w.postgres.connect(i)
	opt.Store, opt.Backfill, opt.KeepRows, opt.InDatabase = s, source{i}, i.keepRows, i.inDatabase
	opt.WaitOnLoss = !w.plan.Continue
	if !w.plan.NoTail {
		opt.CountMissing = i.countMissing
	}
	if w.plan.Snapshot > 0 {
		opt.Initial = i.initial
		opt.ChunkRows = chunkRows
	}
	if w.plan.Quarantine {
		opt.Quarantine = quarantine.Options{Store: s, MaxEvents: 1 << 20, MaxBytes: 1 << 30, TopicAfter: 3 * time.Second, Undated: !w.plan.Polls}
	}
	if w.plan.Polls {
		opt.SlotName += config.PollSuffix
		opt.Source = relay.Source{Open: i.openCursor, NewMonitor: func(slot.Watcher) relay.Monitor { return &poll.Monitor{} }}
		opt.UseCursor()
	}
	opt.Source.Open = i.notingStream(opt.Source.Open)
	return opt
}

func (i *instance) open(ctx context.Context, begin slot.Begin, _ *catalog.Published, _ streaming.Consumer) (relay.Stream, error) {
	if err := i.postgres.reach(ctx); err != nil {
		return nil, err
	}
	time.Sleep(4 * latency)
	if err := i.postgres.reach(ctx); err != nil {
		return nil, err
	}
	s, err := i.world.postgres.open(i, begin)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (i *instance) newSink(acked func([]sink.Ack)) (sink.Sink, error) {
	w := i.world
	o := sink.Options{
		ClientID: i.name, LimitBytes: w.plan.LimitBytes, MaxBatchBytes: w.plan.BatchBytes, MaxInFlight: w.plan.InFlight, AwaitRecovery: true, Acked: acked,
		Topics: sink.TopicPolicy{Create: true}, Log: i.logger(),
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.cluster.dial(ctx, i, addr) },
	}
	for _, b := range w.cluster.brokers {
		o.Brokers = append(o.Brokers, w.cluster.name(b)+":9092")
	}
	kafka, err := sink.New(o)
	limited := limitedSink{backdatingSink{kafka}, w.plan.IndexLimit}
	if w.plan.Backlog != nil {
		return pacedSink{limited}, err
	}
	return limited, err
}

// limitedSink gives the deduplication scan the plan's IndexLimit.
type limitedSink struct {
	backdatingSink
	indexLimit int
}

func (s limitedSink) Recover(ctx context.Context, r sink.Recovery) error {
	r.MaxIDs = s.indexLimit
	return s.Kafka.Recover(ctx, r)
}

// countMissing waits until the slot has passed what is committed now, and counts the rows that are nowhere.
func (i *instance) countMissing(ctx context.Context, _ time.Time, before string) (missing int64, err error) {
	pg := i.world.postgres
	c, end := pg.connect(i), pg.position()
	for began, confirmed := time.Now(), false; !confirmed; {
		if time.Since(began) > 10*time.Minute {
			return 0, audit.ErrNotConfirmed
		}
		if confirmed, err = query(ctx, c, "wait for the slot", func() bool { return pg.confirmed >= end }); err != nil {
			return 0, err
		}
		if !confirmed {
			time.Sleep(500 * time.Millisecond)
		}
	}
	if err := i.kafka.reach(ctx); err != nil {
		return 0, err
	}
	return query(ctx, c, "count missing events", func() int64 { return pg.countMissing(parseXID(before), end) })
}

func (i *instance) keepRows(context.Context) (release func(), err error) {
	pg := i.world.postgres
	pg.with(func() { pg.keepingRows++ })
	return func() { pg.with(func() { pg.keepingRows-- }) }, nil
}

func (i *instance) inDatabase(ctx context.Context, events []dedup.OwnEvent) (there []bool, certain bool, err error) {
	pg := i.world.postgres
	ids, err := query(ctx, pg.connect(i), "look for rows", pg.eventIDs)
	for _, e := range events {
		there = append(there, ids[route.EventID(nil, e.Headers)])
	}
	return there, len(ids) > 0, err
}

// monitor is relay.Monitor. It finds nothing, and knows that the publication never changes.
type monitor struct{}

func (monitor) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}
func (monitor) Expect(*catalog.Published, *slot.Info)           {}
func (monitor) Outlast(slot.PublicationChange)                  {}
func (monitor) LookBehind(context.Context, pglogrepl.LSN) error { return nil }
func (monitor) Latest() slot.Observation                        { return slot.Observation{ChangesKnownTo: math.MaxUint64} }
func (monitor) Root(context.Context, uint32) (root catalog.Table, published, ok bool, err error) {
	return catalog.Table{}, false, false, nil
}

type noMetrics struct{}

func (noMetrics) EventReceived(int)                      {}
func (noMetrics) EventIgnored(string, int)               {}
func (noMetrics) EventsAcked(string, int, time.Duration) {}
func (noMetrics) TransactionEvents(int)                  {}
func (noMetrics) StreamConnect(string)                   {}
func (noMetrics) StreamingFallback(string)               {}
func (noMetrics) StreamDisconnect(string)                {}
func (noMetrics) DecodeError(string)                     {}
