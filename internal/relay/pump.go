package relay

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// pump turns a term's changes into records, in one goroutine. This file has the plain way of a row, from top to bottom:
// receive, decode, build, submit, and seal at the commit.
//
// Its methods take up to three contexts. intake ends when the relay is told to stop. delivery ends later, and bounds the
// wait for room in the sink. waiting ends with either, and bounds every other wait.
type pump struct {
	*env
	activity
	term       *term
	tracker    *checkpoint.Tracker
	sink       sink.Sink
	quarantine *quarantine.Keeper
	decoder    *decoder.Decoder
	observer   route.Observer // may be nil
	extras     route.Extras   // may be nil

	proof      walProof
	heartbeats heartbeats
	plans      tablePlans
	large      largeRows
	refusals   refusals

	record sink.Record // reused for every row
	last   position
}

// receive reads the stream until it ends.
func (p *pump) receive(intake, waiting, delivery context.Context, stream Stream) error {
	for {
		p.wait.Store(forServer)
		msg, err := stream.Receive()
		p.wait.Store(nil)
		p.turns.Add(1)
		if err != nil {
			return p.describeStreamError(err)
		}
		if p.discarding.Load() {
			continue
		}
		if err := p.heartbeats.sendIfDue(delivery, p.last.commit); err != nil && !isDraining(intake, delivery) {
			return err
		}
		if msg.Keepalive {
			err = p.handleKeepalive(&msg)
		} else if err = p.handleData(intake, waiting, delivery, &msg); err != nil {
			err = p.describeHeld(waiting, err)
		}
		if err != nil {
			return err
		}
	}
}

// handleKeepalive lets the mark follow the server between transactions.
func (p *pump) handleKeepalive(msg *slot.Message) error {
	if p.proof.pending {
		return p.proof.checkKeepalive(msg.ServerWALEnd)
	}
	p.term.status.heard(p.now(), msg.ServerTime)
	p.term.reached(msg.ServerWALEnd)
	if !p.decoder.InTransaction() {
		p.advanceIdle(msg.ServerWALEnd)
	}
	return nil
}

// handleData decodes a message and handles its change. After intake has ended, it begins no further transaction.
func (p *pump) handleData(intake, waiting, delivery context.Context, msg *slot.Message) error {
	c, err := p.decode(waiting, msg)
	if err != nil {
		if _, malformed := errors.AsType[*decoder.DecodeError](err); malformed {
			p.opt.Metrics.DecodeError("pgoutput")
		}
		return err
	}
	if p.proof.pending {
		if err := p.proof.checkChange(c); err != nil {
			return err
		}
	}
	standalone := c.Kind == decoder.KindMessage && !p.decoder.InTransaction() // it counts as a transaction
	if c.Kind == decoder.KindBegin || standalone {
		p.inTransaction.Store(true) // before the check, so that a drain cannot miss this transaction
		if intake.Err() != nil {
			p.discardRest()
			return nil
		}
	}
	if c.Kind == decoder.KindBegin {
		p.term.status.heard(p.now(), msg.ServerTime)
		p.term.reached(c.Transaction.CommitLSN)
	}
	if p.observer != nil {
		p.observer.Observe(c)
	}
	switch err := p.handleChange(waiting, delivery, c); {
	case err != nil && isDraining(intake, delivery):
		p.discardRest()
	case err != nil:
		return err
	case standalone:
		p.endTransaction()
	}
	return nil
}

// decode returns the change in a message.
func (p *pump) decode(ctx context.Context, msg *slot.Message) (*decoder.Change, error) {
	if msg.Rest != nil {
		return p.decodeLong(ctx, msg)
	}
	if decoder.HasLongPrefix(msg.Data) { // a record would have several copies of it
		return p.decodeLong(ctx, cutPrefix(*msg))
	}
	p.large.beginRow(msg.Data)
	return p.decoder.Decode(msg.WALStart, msg.Data)
}

// handleChange submits the records of a change.
func (p *pump) handleChange(waiting, delivery context.Context, c *decoder.Change) error {
	if c.Kind == decoder.KindBegin && p.last.isOpenBefore(c.Transaction.CommitLSN) {
		return &incompleteTransactionError{missing: p.last.commit, got: c.Transaction.CommitLSN}
	}
	if p.extras != nil {
		if err := p.submitExtras(waiting, delivery, c); err != nil {
			return err
		}
	}
	switch c.Kind {
	case decoder.KindRelation:
		return p.plans.refresh(waiting, c)
	case decoder.KindInsert:
		return p.handleRow(waiting, delivery, c)
	case decoder.KindUpdate:
		if p.opt.Translator.Updates() {
			return p.handleRow(waiting, delivery, c)
		}
		p.term.status.ignore("not_insert")
	case decoder.KindDelete, decoder.KindTruncate:
		p.term.status.ignore("not_insert")
	case decoder.KindStreamAbort:
		p.term.status.ignore("stream_abort")
	case decoder.KindMessage:
		return p.handleLogicalMessage(waiting, delivery, c)
	case decoder.KindCommit:
		p.handleCommit(c.Transaction)
	}
	return nil
}

// handleRow builds the record of a row, and submits it.
func (p *pump) handleRow(waiting, delivery context.Context, c *decoder.Change) error {
	t, at := c.Transaction, eventAt(c.Ordinal)
	if p.last.includes(t.CommitLSN, at) {
		return nil
	}
	if p.quarantine.Handled(t, c.Ordinal) {
		p.term.status.ignore("in_quarantine")
		return nil
	}
	if p.plans.described {
		if err := p.term.checkDescribed(waiting, c); err != nil {
			return err
		}
		p.plans.described = false
	}
	plan, err := p.plans.planOf(waiting, c)
	if err != nil {
		return err
	}
	if plan == nil {
		p.term.status.ignore("other_table")
		return nil
	}

	var publish bool
	if c.Long > 0 {
		publish, err = rowchange.LongRow(c, plan, &p.record)
	} else {
		publish, err = plan.Record(c, &p.record)
	}
	placed, _ := plan.(route.PlacedPlan)
	if err != nil {
		return p.submitRefused(waiting, delivery, c, t, at, placed, err)
	}
	p.term.status.clearPoison()
	if !publish {
		p.term.status.ignore("not_insert")
		return nil
	}

	how, err := p.refusals.applyStreamDecision(waiting, c, placed, nil)
	if err != nil || how.skip {
		return err
	}
	if err := p.submit(delivery, t, at, how.refusal); err != nil {
		return err
	}
	p.term.recent.saw(t.CommitLSN, t.XID, p.record.Tag.Source)
	p.term.recent.rows.Saw(c, p.record.Tag.Source)
	return nil
}

// submit hands the record over, and moves the pump's position. A transaction enters the tracker with its first record.
func (p *pump) submit(delivery context.Context, t *decoder.Transaction, at place, refusal error) error {
	if !p.last.isOpen() {
		p.last = position{commit: t.CommitLSN, place: at - 1, tx: p.tracker.Begin(t.CommitLSN, t.CommitTime)}
		p.proof.newest = p.proof.identify(t)
		if t.XID != 0 && !p.opt.Source.Polls { // standalone messages and polled rows are not in commit order
			p.term.status.brought(t.CommitTime)
		}
	}
	p.record.Committed = t.CommitTime
	p.wait.Store(forSink)
	err := p.handOver(delivery, p.last.tx, t.CommitLSN, at.ordinal(), refusal)
	p.wait.Store(nil)
	if err == nil {
		p.last.advance(at)
	}
	return err
}

// handOver counts the record as pending in tx, and sends it. If there is a refusal, it goes to the quarantine instead.
func (p *pump) handOver(ctx context.Context, tx uint32, commit pglogrepl.LSN, ordinal uint32, refusal error) (err error) {
	p.tracker.Add(tx)
	p.record.Tag.Tx, p.record.Tag.Ordinal, p.record.Tag.Commit = tx, ordinal, uint64(commit)
	if refusal == nil {
		err = p.send(ctx, &p.record)
	} else {
		err = p.refusals.quarantineRecord(ctx, refusal)
	}
	if err != nil {
		p.tracker.Done(tx, 1) // the next session brings the row again
		return err
	}
	p.term.status.received.Add(1)
	p.opt.Metrics.EventReceived(1)
	failpoint.Hit("relay.in-transaction")
	return nil
}

// send queues a record in the sink. It blocks while the sink is full.
func (p *pump) send(ctx context.Context, r *sink.Record) error {
	if _, err := p.quarantine.TakeReplaced(ctx, r, false); err != nil {
		return err
	}
	return p.sink.Submit(ctx, r)
}

// handleCommit ends a transaction.
func (p *pump) handleCommit(t *decoder.Transaction) {
	if p.last.isOpen() && t.CommitLSN == p.last.commit {
		failpoint.Hit("relay.before-seal")
		p.opt.Metrics.TransactionEvents(p.last.events)
		p.seal(t.EndLSN)
	} else { // it had no records, or an earlier session has submitted them all
		p.advanceIdle(t.EndLSN)
	}
	p.endTransaction()
}

// seal closes the open transaction. Its end is confirmed once all records up to it are settled (I1).
func (p *pump) seal(end pglogrepl.LSN) {
	p.proof.newest.End = end
	if p.tracker.Seal(p.last.tx, end) {
		p.term.confirmer.Confirm()
	}
	p.last.tx = 0
}

// advanceIdle notes between transactions that everything below lsn has been received (I4).
func (p *pump) advanceIdle(lsn pglogrepl.LSN) {
	if p.tracker.Idle(lsn) {
		p.term.confirmer.Confirm()
	}
	if !p.term.pending() {
		p.term.backlog.caughtUp(lsn)
	}
}
