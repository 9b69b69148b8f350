package replaycmd

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// Sink is the part of sink.Kafka that a Run uses.
type Sink interface {
	Submit(context.Context, *sink.Record) error
	Status() sink.Status
	LookAtEnds(context.Context)
}

// Run publishes what a Source gives.
type Run struct {
	Name   string // in the header of each record
	Source interface {
		Read(context.Context, Place, Reader) error
	}
	ToTopic string // empty: where they belong
	Sink    Sink
	Rate    float64 // events in a second; 0: as many as Kafka takes
	From    Place
	Events  int64 // events that the run has published before
	// KeepAggregateType is that of the Selection.
	KeepAggregateType bool
	// Save notes how far it is: everything up to that place is published.
	Save func(ctx context.Context, at Place, events int64, finished bool) error
	// Show tells how many are published, and why Kafka takes none; empty: it does.
	Show func(events int64, waits string)
	// Progress is passed to the Reader.
	Progress *cli.Progress

	acked     atomic.Int64
	submitted int64
	next      time.Time // when the rate allows another one
}

// ErrInterrupted says that the run was stopped, and can go on.
var ErrInterrupted = errors.New("interrupted")

// errLost says that Kafka has lost records of the run. No relay knows of those, so the run must start over.
var errLost = errors.New("a topic was deleted during the replay, or has lost records that it had acknowledged")

const (
	// saveInterval is how often it is noted how far the run is. After a crash it repeats
	// what it has published since.
	saveInterval = 500 * time.Millisecond
	// holdFor is how long Kafka may refuse a record before the run gives up: a topic that
	// was just made is not known to all brokers.
	holdFor = 5 * time.Second
	// stopFor is how long an interrupted run waits for what is under way.
	stopFor = 30 * time.Second
)

// Acked is for the sink to call.
func (r *Run) Acked(acks []sink.Ack) {
	for i := range acks {
		r.acked.Add(int64(acks[i].N))
	}
}

// Do publishes. When intake ends it stops in good order, with ErrInterrupted. Other errors
// say what to mend; the run can go on then, too. After errLost it goes on from the beginning.
func (r *Run) Do(intake context.Context) error {
	at, settled, err := r.publishAll(intake)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(intake), stopFor)
	defer cancel()
	r.Sink.LookAtEnds(ctx)
	if s := r.Sink.Status(); s.Lost || len(s.Missing) > 0 {
		return errors.Join(errLost, r.Save(ctx, Place{}, 0, false))
	}
	if !settled {
		return err
	}
	saveErr := r.Save(ctx, at, r.Events+r.submitted, err == nil)
	if errors.Is(err, ErrInterrupted) {
		return cmp.Or(saveErr, err)
	}
	return cmp.Or(err, saveErr)
}

// publishAll returns the place that it has reached. settled reports that Kafka has acknowledged all that was submitted.
func (r *Run) publishAll(intake context.Context) (at Place, settled bool, err error) {
	work, stop := context.WithCancelCause(context.WithoutCancel(intake))
	defer stop(nil)
	defer context.AfterFunc(intake, func() {
		time.AfterFunc(stopFor, func() { stop(ErrInterrupted) }) // where nothing moves
	})()
	go r.watch(work, stop)
	at, saved := r.From, time.Now()
	reader := Reader{
		Progress: r.Progress, AtOnce: 500, Left: func(*sink.Record, LeftOut) {},
		Event: func(rec *sink.Record) error { return r.publish(work, rec) },
		After: func(place Place, _ int64) error {
			at = place
			r.show()
			if intake.Err() != nil {
				return ErrInterrupted
			}
			if time.Since(saved) < saveInterval {
				return nil
			}
			saved = time.Now()
			return r.save(work, at)
		},
	}
	if r.Rate > 0 { // small pieces, so that the run can stop soon
		reader.AtOnce = int(min(max(r.Rate/5, 1), 500))
	}
	err = r.Source.Read(work, r.From, reader)
	if cause := cmp.Or(r.awaitAcks(work), context.Cause(work)); cause != nil {
		return at, false, cause
	}
	return at, true, err
}

func (r *Run) show() {
	waits := ""
	for _, h := range r.Sink.Status().Holds {
		waits = h.Reason
		break
	}
	r.Show(r.Events+r.acked.Load(), waits)
}

// publish sends a record, when its turn has come.
func (r *Run) publish(ctx context.Context, rec *sink.Record) error {
	if r.Rate > 0 {
		now := time.Now()
		if r.next.Before(now.Add(-time.Second)) {
			r.next = now // it does not make up for a pause
		}
		if err := retry.Wait(ctx, r.next.Sub(now)); err != nil {
			return err
		}
		r.next = r.next.Add(time.Duration(float64(time.Second) / r.Rate))
	}
	if r.KeepAggregateType {
		keepAggregateType(rec)
	}
	if r.ToTopic != "" {
		rec.Topic, rec.Partition = r.ToTopic, min(rec.Partition, sink.ByKey) // records without a key stay spread
	}
	rec.Headers = append(rec.Headers, sink.Header{Name: dedup.ReplayHeader, Value: []byte(r.Name)})
	rec.Time, rec.Dated, rec.Tag = time.Now(), false, sink.Tag{}
	if err := r.Sink.Submit(ctx, rec); err != nil {
		return err
	}
	r.submitted++
	return nil
}

// save notes the place when everything before it is in Kafka.
func (r *Run) save(ctx context.Context, at Place) error {
	if err := r.awaitAcks(ctx); err != nil {
		return err
	}
	if r.Sink.Status().Lost {
		return errLost
	}
	return r.Save(ctx, at, r.Events+r.submitted, false)
}

// awaitAcks waits until Kafka has acknowledged all submitted records.
func (r *Run) awaitAcks(ctx context.Context) error {
	for r.acked.Load() < r.submitted {
		if err := retry.Wait(ctx, 2*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// watch ends the run when Kafka refuses a record for good.
func (r *Run) watch(ctx context.Context, stop context.CancelCauseFunc) {
	for retry.Wait(ctx, 200*time.Millisecond) == nil {
		for _, h := range r.Sink.Status().Holds {
			if h.Class != sink.Passing && time.Since(h.Since) > holdFor {
				stop(h.Err)
				return
			}
		}
	}
}
