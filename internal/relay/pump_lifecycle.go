package relay

import (
	"context"
	"errors"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// activity is what other goroutines may read of a pump.
type activity struct {
	turns         atomic.Uint64 // counts the messages and table rows that it has read
	pieces        atomic.Uint64 // counts the pieces of large rows that it has read or stored
	wait          currentWait
	held          pulse       // of turns and pieces; see pumpWait
	inTransaction atomic.Bool // it is receiving a transaction or a standalone message
	discarding    atomic.Bool // see discardRest
}

func newPump(t *term) *pump {
	p := &pump{env: t.env, term: t, tracker: t.tracker, sink: t.sink, quarantine: t.quarantine, decoder: decoder.New()}
	p.proof = walProof{confirmer: t.confirmer}
	p.heartbeats = heartbeats{env: t.env, sink: t.sink, wait: &p.wait}
	p.plans = tablePlans{
		env: t.env, tables: t.tables, monitor: t.monitor, publication: t.publication, quarantine: p.quarantine,
		headers: &t.status.headers, wait: &p.wait,
	}
	p.large = largeRows{log: t.log, quarantine: p.quarantine, wait: &p.wait, pieces: &p.pieces}
	p.refusals = refusals{
		env: t.env, sink: t.sink, quarantine: p.quarantine, status: t.status,
		large: &p.large, record: &p.record, wait: &p.wait,
	}
	p.observer, _ = t.opt.Translator.(route.Observer)
	if extras, ok := t.opt.Translator.(route.Extras); ok && extras.HasExtras() {
		p.extras = extras
	}
	p.wait.Store(forServer)
	return p
}

// beginSession prepares the pump for a session that starts at h. The server describes its relations again on each connection.
func (p *pump) beginSession(h slot.History, published *catalog.Published, needsProof bool) {
	p.decoder.Reset()
	p.plans.beginSession(published)
	p.proof.pending = needsProof
	p.proof.server = h.Server
	if p.last.isOpenBefore(h.LSN) { // another instance has delivered the rest, or an operator has moved the slot
		p.log.Warn("slot was advanced by another process", zap.Stringer("lsn", h.LSN), zap.Stringer("commit_lsn", p.last.commit))
		p.tracker.Seal(p.last.tx, h.LSN)
		p.last.tx = 0
	}
}

// run starts the term in its first session, and then reads the stream until it ends. stored may be nil.
func (p *pump) run(intake, delivery context.Context, stream Stream, stored *checkpoint.Checkpoint) error {
	defer p.endTransaction()
	defer p.wait.Store(forServer)
	waiting, cancel := withEither(p.wait.keepingErrors(intake), delivery)
	defer cancel()
	defer route.BindRegistry(waiting, p.opt.Translator, p.wait.awaitRegistry)()
	if stored != nil && stored.SystemID == stream.History().SystemID && catalog.MarkedOwnNames(stored.Publication) {
		p.plans.ownNames = true // rows of the earlier publication may still be in the WAL
	}
	p.plans.backlogEnd = stream.WALEnd()
	p.wait.Store(forStart)
	err := p.term.begin(waiting, origin{history: stream.History(), walEnd: stream.WALEnd(), stored: stored})
	if err != nil && !isDraining(intake, delivery) {
		return err
	}
	p.discarding.Store(err != nil)
	return p.receive(intake, waiting, delivery, stream)
}

// discardRest makes a stopping relay ignore the rest of the stream. The pump keeps reading, because a clean close needs
// the server's last answer. Nothing that it discards is confirmed, so the next relay receives it again.
func (p *pump) discardRest() {
	p.discarding.Store(true)
	p.endTransaction()
}

// endTransaction wakes a drain that waits for the end of the current transaction.
func (p *pump) endTransaction() {
	p.inTransaction.Store(false)
	p.term.signalSettled()
}

// describeStreamError adds the current transaction to the error of a server that cannot send a row.
func (p *pump) describeStreamError(err error) error {
	if errors.Is(err, slot.ErrUnsendable) {
		return newUnsendableError(err, p.decoder.Ahead(0, nil).Transaction, p.opt.Source.Messages)
	}
	return err
}

// isDraining reports whether the relay was told to stop, and still delivers what it has.
func isDraining(intake, delivery context.Context) bool {
	return intake.Err() != nil && delivery.Err() == nil
}

// withEither returns a context that ends with the first of the two, and has its cause.
func withEither(intake, delivery context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(intake)
	stop := context.AfterFunc(delivery, func() { cancel(context.Cause(delivery)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
