package relay

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// fallingBack is a stream whose first Receive ends with a fallback.
type fallingBack struct {
	Stream
	reported bool
}

func (s *fallingBack) Receive() (slot.Message, error) {
	if s.reported {
		return s.Stream.Receive()
	}
	s.reported = true
	return slot.Message{}, &streaming.FallbackError{Reason: streaming.Subtransaction, LSN: 90}
}

func TestFallbackAndReturnToStreaming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		var asked []bool // whether each session wanted streaming
		b.relay.opt.Source.Streaming = true
		b.relay.opt.Source.CheckCatalog = func() error { return nil }
		b.relay.opt.Source.Open = func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (Stream, error) {
			stream, err := b.open(ctx, begin, expected, consumer)
			b.mu.Lock()
			defer b.mu.Unlock()
			if asked = append(asked, consumer.WantsStreaming()); len(asked) == 1 {
				stream = &fallingBack{Stream: stream}
			}
			return stream, err
		}
		b.rebuild()
		b.start()
		for _, step := range []struct {
			restart pglogrepl.LSN
			wait    time.Duration
			want    []bool
		}{
			{95, 0, []bool{true, false}}, // without a back-off
			{95, 9 * time.Minute, []bool{true, false}},
			{80, 2 * time.Minute, []bool{true, false}},
			{95, time.Minute, []bool{true, false, true}},
		} {
			b.monitor.seen.Store(&slot.Observation{Info: &slot.Info{RestartLSN: &step.restart, ConfirmedFlushLSN: new(pglogrepl.LSN(100)), CurrentLSN: 100}})
			time.Sleep(step.wait)
			synctest.Wait()
			b.mu.Lock()
			if !slices.Equal(asked, step.want) {
				t.Errorf("after %s with restart_lsn %d: sessions %v, want %v", step.wait, step.restart, asked, step.want)
			}
			b.mu.Unlock()
		}
	})
}
