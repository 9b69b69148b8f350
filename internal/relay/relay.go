package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
)

// Relay is one slot's relay, and the supervisor of its terms. Create it with New, then call Run once.
type Relay struct {
	*parts
	chores *chores
	pulse  pulse

	stopping      chan struct{} // a token when the server is shutting down
	maybeAdvanced chan struct{} // a token when there is something to compare, see advanced

	// Only the goroutine of Run uses the rest.
	streamed     bool // the last session came to stream
	initialFound bool // rows that come before the stream were found
	initialDone  bool // rows that come before the stream are delivered
}

// errStopped is the cause of an ordinary end.
var errStopped = errors.New("relay stopped")

// ErrDrainIncomplete says that a stop left events undelivered. Nothing is lost:
// they are published at the next start.
var ErrDrainIncomplete = errors.New("stopped before everything was delivered")

// New returns a relay. It connects to nothing yet.
func New(opt Options) (*Relay, error) {
	if opt.DrainTimeout <= 0 {
		opt.DrainTimeout = 20 * time.Second
	}
	if opt.Source.Reserve == 0 {
		opt.Source.Reserve = progress.DefaultReserve
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	return assemble(opt)
}

// NoteGap takes a gap that was found outside of the stream.
func (r *Relay) NoteGap(gap checkpoint.Gap) { r.gaps.Note(gap) }

// Run relays until intake ends, then drains; hard ends it at once. It returns nil when everything
// is delivered and confirmed. ErrDrainIncomplete says that the next start publishes the rest, and ErrReplaced
// that another instance does. Any other error is one that retrying does not fix.
func (r *Relay) Run(intake, hard context.Context) error {
	delivery, stop := context.WithCancelCause(hard)
	defer stop(errStopped)
	intake, stopIntake := context.WithCancelCause(intake)
	defer stopIntake(errStopped)
	// Without delivery there is nothing to take in.
	defer context.AfterFunc(delivery, func() { stopIntake(context.Cause(delivery)) })()

	var group errgroup.Group
	group.Go(func() error {
		err := r.sink.Run(delivery)
		if err != nil {
			err = fmt.Errorf("sink: %w", err)
		}
		stop(err)
		return err
	})
	group.Go(func() error {
		if err := r.monitor.Run(delivery); delivery.Err() == nil {
			return err
		}
		return nil
	})
	group.Go(func() error {
		err := r.chores.run(delivery)
		if err != nil {
			stop(err)
		}
		return err
	})
	group.Go(func() error { r.releaseQuarantine(delivery, intake); return nil })
	group.Go(func() error { r.watchPump(intake); return nil })
	group.Go(func() error { r.compareKafka(intake); return nil })
	group.Go(func() error { r.checkAdvancedSlots(intake); return nil })
	group.Go(func() error { r.compareAttached(intake); return nil })
	group.Go(func() error { r.explainSlowStop(intake, delivery); return nil })

	err := r.supervise(intake, delivery)
	stop(errStopped)
	closing, cancel := context.WithTimeout(context.WithoutCancel(hard), time.Second)
	defer cancel()
	defer r.opt.Store.Close(closing)
	if groupErr := group.Wait(); groupErr != nil && !errors.Is(groupErr, context.Canceled) {
		err = groupErr
	}
	if cause := context.Cause(delivery); IsFenced(cause) {
		err = cause // whatever the others say of their ends
	}
	r.leaveGaps(context.WithoutCancel(hard))
	r.status.set(r.now(), health.Stopped, health.Code{}, nil)
	_, confirmed := r.confirmer.Current()
	fields := []zap.Field{zap.Uint64("published", r.status.published.Load())}
	if confirmed > 0 { // otherwise this run knows of none, and the one before it told
		fields = append(fields, zap.Stringer("confirmed_lsn", confirmed))
	}
	r.log.Info("relay stopped", fields...)
	if !IsFenced(err) && !errors.Is(err, ErrReplaced) { // else another relay has them
		r.census.LogLeft(r.log)
	}
	return err
}
