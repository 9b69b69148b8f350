package wire

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestMain(m *testing.M) { testkit.Main(m) }

type noMonitor struct{ relay.Monitor }

func (noMonitor) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (noMonitor) Latest() slot.Observation      { return slot.Observation{} }

type emptyStore struct{ relay.Store }

func (emptyStore) Load(context.Context) (*checkpoint.Checkpoint, error) { return nil, nil }
func (emptyStore) HeldBack() error                                      { return nil }
func (emptyStore) Close(context.Context)                                {}

// TestRelayEndsByItself: then all that runs beside it ends, too.
func TestRelayEndsByItself(t *testing.T) {
	t.Parallel()
	translator, err := tables.Own(&config.Config{Postgres: config.Postgres{Tables: []config.Table{{Schema: "public", Name: "outbox_events"}}}}).NewTranslator()
	must.OK(t, err)
	r, err := relay.New(relay.Options{
		SlotName: "walpost", Store: emptyStore{}, Translator: translator, Metrics: metrics.New(metrics.Options{Slot: "walpost"}),
		Source: relay.Source{
			NewMonitor: func(slot.Watcher) relay.Monitor { return noMonitor{} },
			Open: func(context.Context, slot.Begin, *catalog.Published, streaming.Consumer) (relay.Stream, error) {
				return nil, &problem.Error{Kind: slot.ErrForeign, Text: "another history"}
			},
		},
		NewSink: func(acked func([]sink.Ack)) (sink.Sink, error) { return sink.NewStdout(io.Discard, acked), nil },
	})
	must.OK(t, err)
	jobs := &job.Runner{Jobs: []job.Job{{Every: time.Hour}, {Every: time.Hour, DuringDrain: true}}}
	i := &Instance{run: func(intake, hard context.Context) error { return jobs.Run(intake, hard, r.Run) }}
	intake, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := i.Run(intake, t.Context()); !errors.Is(err, slot.ErrForeign) {
		t.Errorf("ended with %v", err)
	}
	if intake.Err() != nil {
		t.Error("it ended only when it was told to stop")
	}
}
