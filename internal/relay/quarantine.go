package relay

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/relay/quarantine"
)

// newQuarantine returns a term's view of the quarantine.
func newQuarantine(t *term, kafka quarantine.Sink) *quarantine.Keeper {
	return quarantine.New(quarantine.Parts{
		Options: &t.opt.Quarantine, Term: quarantineTerm{t}, Sink: kafka, Census: &t.census, Tracker: t.tracker, Translator: t.opt.Translator,
		Polls: t.opt.Source.Polls, Messages: t.opt.Source.Messages, Timed: t.opt.Timed, IdleInterval: t.opt.Source.IdleInterval, Log: t.log, Now: t.now,
	})
}

// releaseQuarantine lets the current term release what can be published again.
func (r *Relay) releaseQuarantine(delivery, intake context.Context) {
	tick := time.NewTicker(quarantine.Interval)
	defer tick.Stop()
	var state quarantine.History
	for {
		select {
		case <-intake.Done():
			return
		case <-tick.C:
		}
		if err := r.current().quarantine.ReleaseDue(delivery, intake, &state); err != nil {
			r.takenOver(&progress.TakenOverError{Err: err})
			return
		}
	}
}

// endReleases prevents further releases. One that has begun is pending when this returns, so a drain waits
// for it. One that began after the drain would be cut off, and the stop would fail.
func (t *term) endReleases() {
	t.releasesEnded.Store(true)
	t.confirmer.WhileProven(func() {}) // waits for BeginRelease
}

// quarantineTerm implements quarantine.Term, which documents the methods.
type quarantineTerm struct{ *term }

func (t quarantineTerm) CheckpointOff() error      { return t.checkpointer.DisabledBy() }
func (t quarantineTerm) WentBackAt() pglogrepl.LSN { return t.compare.End() }
func (t quarantineTerm) HoldsLostTopics() bool     { return t.holdsLostTopics() }
func (t quarantineTerm) PassesWaitingTopics() bool {
	return t.kind == fromLoss && t.waitsOnLoss()
}
func (t quarantineTerm) Proven() bool    { return t.confirmer.OnProvenStream() }
func (t quarantineTerm) Replayed() bool  { return t.replayed.Load() }
func (t quarantineTerm) Replaying() bool { return t.replaying() }
func (t quarantineTerm) Ended() bool     { return t.ended() }

func (t quarantineTerm) PumpProgress() (turns uint64, blocked bool) {
	return t.pump.turns.Load(), t.pump.wait.isBlocked()
}

func (t quarantineTerm) NoteStandbyRow(ctx context.Context) error {
	return t.confirmer.NoteStandbyRow(ctx)
}

func (t quarantineTerm) CheckHidden(ctx context.Context, cause error) error {
	hidden, err := t.opt.Store.Hidden(ctx)
	if err == nil && hidden.Quarantine {
		return progress.HiddenError(cause)
	}
	return err
}

// BeginRelease adds the transaction after all others. Nothing later is confirmed, and no session ends
// cleanly, until it is settled.
func (t quarantineTerm) BeginRelease(events int) (tx uint32, ok bool) {
	t.confirmer.WhileProven(func() {
		if t.releasesEnded.Load() || t.ended() {
			return
		}
		tx, ok = t.tracker.Begin(0, t.now()), true
		for range events {
			t.tracker.Add(tx)
		}
		t.tracker.Seal(tx, 0)
	})
	return tx, ok
}

func (t quarantineTerm) EndRelease(tx uint32, events int) {
	if _, moved := t.tracker.Done(tx, events); moved {
		t.confirmer.Confirm()
	}
	t.signalSettled()
}

func (t quarantineTerm) StartOver() {
	t.restartSession(&continuity.StartOverError{WentBack: true, SlotKnown: true, Why: checkpoint.ErrWentBack.Error()})
}

func (t quarantineTerm) Stop(err error) {
	if errors.Is(err, checkpoint.ErrTakenOver) {
		err = &progress.TakenOverError{Err: err}
	}
	t.takenOver(err)
}
