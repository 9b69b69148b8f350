package relay

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// pump moves changes from the stream to the sink. Its position survives the
// stream: the next session gets again what was not confirmed, and the pump skips
// what it has already submitted.
type pump struct {
	*env
	term        *term
	tracker     *checkpoint.Tracker
	sink        sink.Sink
	monitor     Monitor
	status      *status
	backlog     *backlog
	confirmer   *confirmer
	publication *publication
	quarantine  *quarantine.Keeper
	recent      *recent

	decoder        *decoder.Decoder
	observer       route.Observer // may be nil
	extras         route.Extras   // may be nil
	tables         *outboxes
	plans          map[*decoder.Relation]route.Plan // nil plan: not an outbox table
	record         sink.Record
	send           submitFunc // sendRecord, but in a benchmark
	last           position
	newest         continuity.Transaction // the one that last belongs to, if it is one of the stream
	proof          bool                   // newest has to come again before anything else
	server         string                 // of the session, see slot.History
	backlogEnd     pglogrepl.LSN          // the end of the WAL when the session began, before any of its plans
	nextHeartbeat  time.Time
	rejects        rejectLog
	blocked        atomic.Bool // in Submit or holding: the stream is not read
	inTransaction  atomic.Bool // a transaction, or a message outside of one, is being received
	waitsForServer atomic.Bool // in Receive, or outside of a session; live.go reads it
	discarding     atomic.Bool // the relay is stopping, and leaves the rest of the stream to the next one
	turns          atomic.Uint64
	whole          []byte // the message under way, if it was read as a whole
	rowKept        bool   // all of the long row under way is beside the quarantine
	tableDescribed bool   // the server has described a table since the last row
	saidUnasked    bool   // it was said that logical messages are left out
	ownNames       bool   // partitions of an outbox table are published under their own names
}

func newPump(t *term) *pump {
	p := &pump{
		env: t.env, term: t, tracker: t.tracker, sink: t.sink, monitor: t.monitor, status: t.status, backlog: t.backlog, confirmer: t.confirmer,
		publication: t.publication, quarantine: t.quarantine, recent: &t.recent, decoder: decoder.New(), tables: t.tables,
	}
	p.send = p.sendRecord
	p.observer, _ = t.opt.Translator.(route.Observer)
	if extras, ok := t.opt.Translator.(route.Extras); ok && extras.HasExtras() {
		p.extras = extras
	}
	p.waitsForServer.Store(true)
	return p
}

// position of the newest event submitted.
type position struct {
	commit pglogrepl.LSN
	place  place
	events int    // submitted of the transaction so far
	tx     uint32 // its name in the tracker, while its commit has not come
}

// reconnected prepares for a new session that starts at h. Relations are
// sent again on every connection.
func (p *pump) reconnected(h slot.History, published *slot.Published, proof bool) {
	start := h.LSN
	p.decoder.Reset()
	p.proof, p.ownNames, p.server = proof, published.OwnNames(), h.Server
	for _, t := range published.Tables {
		if table, ok := p.opt.Translator.Lookup(t.Schema, t.Name); ok {
			p.tables.add(t.OID, table, t.Table)
		}
	}
	p.plans = make(map[*decoder.Relation]route.Plan)
	if p.last.tx != 0 && start > p.last.commit {
		// The slot is beyond the transaction that we had received in part: another
		// instance delivered it meanwhile, or an operator moved the slot.
		p.log.Warn("slot was advanced by another process", zap.Stringer("lsn", start), zap.Stringer("commit_lsn", p.last.commit))
		p.tracker.Seal(p.last.tx, start)
		p.last.tx = 0
	}
}

// prove looks at the first messages of a session that begins with a transaction that
// this process has read before. A server that sends anything else in its place has
// other WAL: it was restored, or is a standby that lacked it.
func (p *pump) prove(msg *slot.Message, c *decoder.Change) error {
	var got pglogrepl.LSN
	switch {
	case msg.Keepalive:
		if got = msg.ServerWALEnd; got == p.newest.Commit {
			return nil // the server has read up to that commit, and prepares the transaction
		}
	case c.Kind == decoder.KindBegin:
		t := c.Transaction
		if p.newest.Same(continuity.Transaction{Commit: t.CommitLSN, XID: t.XID, Time: t.CommitTime, Server: p.server}) {
			p.proof = false
			p.confirmer.proven()
			return nil
		}
		got = t.CommitLSN
	case c.Kind == decoder.KindMessage && c.Transaction == nil:
		got = c.Message.LSN
		if p.newest.Same(continuity.Transaction{Commit: got}) {
			p.proof = false
			p.confirmer.proven()
			return nil
		}
	default:
		return nil
	}
	if got < p.newest.Commit {
		return nil
	}
	return &continuity.StartOverError{WentBack: true, Why: fmt.Sprintf(
		"the server no longer has the transaction that it sent at %s, and continues at %s: it was restored, or is a standby that lacked the transaction", p.newest.Commit, got)}
}

// run reads the stream until it ends. After intake has ended it finishes the
// transaction under way and reads on without looking, so that the server's
// answers to the end of the stream are seen; nothing that it skips so is
// ever confirmed, it comes again at the next start.
func (p *pump) run(intake, delivery context.Context, stream Stream, left *checkpoint.Checkpoint) error {
	defer func() {
		p.waitsForServer.Store(true)
		p.setInTransaction(false)
	}()
	// Whatever waits for something else than room in the sink ends with either of the two contexts.
	waiting, cancel := context.WithCancelCause(intake)
	defer cancel(nil)
	defer context.AfterFunc(delivery, func() { cancel(context.Cause(delivery)) })()
	if left != nil && left.SystemID == stream.History().SystemID {
		p.ownNames = p.ownNames || slot.MarkedOwnNames(left.Publication) // of rows that still wait
	}
	p.backlogEnd = stream.WALEnd()
	p.blocked.Store(true)
	err := p.term.begin(waiting, origin{history: stream.History(), walEnd: stream.WALEnd(), stored: left})
	p.blocked.Store(false)
	stopped := func() bool { return intake.Err() != nil && delivery.Err() == nil }
	if err != nil && !stopped() {
		return err
	}
	p.discarding.Store(err != nil)
	for {
		p.waitsForServer.Store(true)
		msg, err := stream.Receive()
		p.waitsForServer.Store(false)
		p.turns.Add(1)
		if err != nil {
			if !errors.Is(err, slot.ErrUnsendable) {
				return err
			}
			return newUnsendableError(err, p.decoder.Ahead(0, nil).Transaction, p.opt.Source.Messages)
		}
		if p.discarding.Load() {
			continue
		}
		if err := p.heartbeat(delivery); err != nil {
			return err
		}
		if msg.Keepalive {
			if p.proof {
				if err := p.prove(&msg, nil); err != nil {
					return err
				}
				continue
			}
			p.status.heard(p.now(), msg.ServerTime)
			p.term.reached(msg.ServerWALEnd)
			if !p.decoder.InTransaction() {
				p.idle(msg.ServerWALEnd)
			}
			continue
		}
		c, err := p.decode(waiting, &msg)
		if err != nil {
			if _, ours := errors.AsType[*decoder.DecodeError](err); ours {
				p.opt.Metrics.DecodeError("pgoutput")
			}
			return err
		}
		if p.proof {
			if err := p.prove(&msg, c); err != nil {
				return err
			}
		}
		// A message outside a transaction is one by itself.
		alone := c.Kind == decoder.KindMessage && !p.decoder.InTransaction()
		if c.Kind == decoder.KindBegin || alone {
			p.setInTransaction(true)
			if intake.Err() != nil { // asked only after inTransaction is set: drain looks at it
				p.setInTransaction(false)
				p.discarding.Store(true)
				continue
			}
		}
		if c.Kind == decoder.KindBegin {
			p.status.heard(p.now(), msg.ServerTime)
			p.term.reached(c.Transaction.CommitLSN)
		}
		if p.observer != nil {
			p.observer.Observe(c)
		}
		if err := p.change(waiting, delivery, c); err != nil {
			if !stopped() {
				return err
			}
			p.setInTransaction(false)
			p.discarding.Store(true)
			continue
		}
		if alone {
			p.setInTransaction(false)
		}
	}
}

// decode gives the change that a message holds.
func (p *pump) decode(ctx context.Context, msg *slot.Message) (*decoder.Change, error) {
	p.whole, p.rowKept = nil, false
	if msg.Rest != nil {
		return p.decodeLong(ctx, msg)
	}
	p.whole = msg.Data
	return p.decoder.Decode(msg.WALStart, msg.Data)
}

// heartbeat sends one when it is due.
func (p *pump) heartbeat(delivery context.Context) error {
	h := p.opt.Heartbeat
	if h == nil || h.Record == nil {
		return nil
	}
	now := p.now()
	if p.nextHeartbeat.IsZero() {
		p.nextHeartbeat = now.Add(h.Every)
	}
	if now.Before(p.nextHeartbeat) {
		return nil
	}
	p.nextHeartbeat = now.Add(h.Every)
	var rec sink.Record
	if made, err := h.Record(now, &rec); err != nil || !made {
		return err
	}
	rec.Tag = sink.Tag{Commit: uint64(p.last.commit)} // of no transaction
	p.blocked.Store(true)
	defer p.blocked.Store(false)
	return p.sink.Submit(delivery, &rec)
}

// partial says whether a transaction was received in part. Only for when run has
// returned, or the pump does not begin another transaction.
func (p *pump) partial() bool { return p.last.tx != 0 }

func (p *pump) setInTransaction(open bool) {
	p.inTransaction.Store(open)
	if !open {
		p.confirmer.signal()
	}
}

// idle is the rule for positions between transactions: everything below lsn has
// been received.
func (p *pump) idle(lsn pglogrepl.LSN) {
	if p.tracker.Idle(lsn) {
		p.confirmer.confirm()
	}
	if _, pending, _ := p.tracker.Pending(); pending == 0 {
		p.backlog.caughtUp(lsn)
	}
}

func (p *pump) change(waiting, delivery context.Context, c *decoder.Change) error {
	if c.Kind != decoder.KindBegin && c.Kind != decoder.KindCommit {
		if err := p.submitExtras(waiting, delivery, c); err != nil {
			return err
		}
	}
	switch c.Kind {
	case decoder.KindRelation:
		p.tableDescribed = true
		return p.refreshPlan(waiting, c)
	case decoder.KindBegin:
		if p.last.tx != 0 && c.Transaction.CommitLSN > p.last.commit {
			return &incompleteTransactionError{missing: p.last.commit, got: c.Transaction.CommitLSN}
		}
		return p.submitExtras(waiting, delivery, c)
	case decoder.KindCommit:
		if err := p.submitExtras(waiting, delivery, c); err != nil {
			return err
		}
		p.commit(c)
	case decoder.KindInsert:
		return p.row(waiting, delivery, c)
	case decoder.KindUpdate:
		if p.opt.Translator.Updates() {
			return p.row(waiting, delivery, c)
		}
		p.status.ignore("not_insert")
	case decoder.KindDelete, decoder.KindTruncate:
		p.status.ignore("not_insert")
	case decoder.KindStreamAbort:
		p.status.ignore("stream_abort")
	case decoder.KindMessage:
		return p.message(waiting, delivery, c)
	}
	return nil
}

func (p *pump) commit(c *decoder.Change) {
	t := c.Transaction
	switch {
	case p.last.tx != 0 && t.CommitLSN == p.last.commit:
		failpoint.Hit("relay.before-seal")
		p.opt.Metrics.TransactionEvents(p.last.events)
		p.newest.End = t.EndLSN
		if p.tracker.Seal(p.last.tx, t.EndLSN) {
			p.confirmer.confirm()
		}
		p.last.tx = 0
	default:
		// Nothing of it was for us, or the server sent again what was submitted before.
		p.idle(t.EndLSN)
	}
	p.setInTransaction(false)
}

func (p *pump) row(waiting, delivery context.Context, c *decoder.Change) error {
	t := c.Transaction
	at := eventAt(c.Ordinal)
	if p.submitted(t.CommitLSN, at) {
		return nil
	}
	if p.quarantine.Handled(t, c.Ordinal) {
		p.status.ignore("in_quarantine")
		return nil
	}
	if p.tableDescribed {
		if err := p.checkDescribed(waiting, c); err != nil {
			return err
		}
		p.tableDescribed = false
	}
	plan, err := p.planOf(waiting, c)
	if err != nil {
		return err
	}
	if plan == nil {
		p.status.ignore("other_table")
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
		return p.reject(waiting, delivery, c, t, at, placed, err)
	}
	p.status.clearPoison()
	if !publish {
		p.status.ignore("not_insert")
		return nil
	}
	give, err := p.applyDecisionsToStream(waiting, c, placed, p.send, false)
	if err != nil || give == nil {
		return err
	}
	if err := p.submit(delivery, t, at, give); err != nil {
		return err
	}
	p.recent.saw(t.CommitLSN, t.XID, p.record.Tag.Source)
	p.recent.rows.saw(c, p.record.Tag.Source)
	if inserted := p.opt.Source.Inserted; inserted != nil && c.Kind == decoder.KindInsert {
		inserted(p.record.Tag.Source, c)
	}
	return nil
}

// reject sets a row aside that makes no record, with the later events of its aggregate.
// Where that cannot be, it holds.
func (p *pump) reject(waiting, delivery context.Context, c *decoder.Change, t *decoder.Transaction, at place, placed route.PlacedPlan, cause error) error {
	if p.quarantine.On() && !event.IsRegistryAway(cause) && rowchange.IsLarge(c) {
		if err := p.keepLarge(waiting, c); err != nil {
			return err
		}
	}
	set, why := p.setAside(c, placed, cause)
	if why != nil {
		if c.Long > 0 && p.quarantine.On() && !p.rowKept {
			why = cannotQuarantine(why)
		}
		return p.hold(waiting, c, why)
	}
	set, err := p.applyDecisionsToStream(waiting, c, placed, set, true)
	if err != nil || set == nil {
		return err
	}
	err = p.submit(delivery, t, at, set)
	if _, config := errors.AsType[*sink.InARowError](err); config {
		return p.hold(waiting, c, errors.Join(err, cause))
	}
	return err
}

// setAside makes the record that stands for a change, and gives what takes it; or why the relay has to hold. placed
// tells where it belongs, and may be nil.
func (p *pump) setAside(c *decoder.Change, placed route.PlacedPlan, cause error) (give submitFunc, why error) {
	if !p.quarantine.On() || event.IsRegistryAway(cause) {
		return nil, cause
	}
	describe := rowchange.EncodeRow
	if p.rowKept && rowchange.IsLarge(c) {
		describe = rowchange.EncodeShortRow
	}
	value, ok := describe(c)
	if !ok || c.Long > 0 && !p.rowKept {
		return nil, cause
	}
	p.record = sink.Record{Partition: sink.ByKey, Value: value, Headers: p.record.Headers[:0], Time: p.now(), Tag: sink.Tag{Source: p.record.Tag.Source}}
	if placed != nil {
		topic, key, known := placed.Place(c)
		if known {
			p.record.Topic, p.record.Key = topic, key
		} else if u, ok := placed.(route.UnsurePlan); ok {
			switch why := u.Unsure(); { // later events of its aggregate would pass it
			case event.IsRegistryAway(why):
				return nil, why
			case why != nil:
				return nil, cause
			}
		}
	}
	if reject, known := errors.AsType[*event.Reject](cause); known && reject.EventID != "" {
		p.record.Headers = append(p.record.Headers, sink.Header{Name: "id", Value: []byte(reject.EventID)})
	}
	p.rejects.warn(p.log, p.record.Time, cause)
	return func(ctx context.Context, r *sink.Record) error {
		switch replaced, err := p.quarantine.TakeReplaced(ctx, r, true); {
		case err != nil:
			return err
		case replaced || p.quarantine.TakeBackfilled(ctx, r, cause):
			return p.sink.Submit(ctx, r)
		}
		return p.quarantine.Refuse(ctx, r, cause)
	}, nil
}

// sendRecord gives a record to the sink.
func (p *pump) sendRecord(ctx context.Context, r *sink.Record) error {
	if _, err := p.quarantine.TakeReplaced(ctx, r, false); err != nil {
		return err
	}
	if r.Tag.Commit < uint64(p.term.inherited.overlapEnd) && p.settleIfInSnapshot(r) {
		return nil
	}
	return p.sink.Submit(ctx, r)
}

// submitted says that the position is in flight or delivered since before the
// reconnect.
func (p *pump) submitted(commit pglogrepl.LSN, at place) bool {
	return commit < p.last.commit || commit == p.last.commit && at <= p.last.place
}

// submit hands over the record at the next position of the stream.
func (p *pump) submit(delivery context.Context, t *decoder.Transaction, at place, give submitFunc) error {
	commit := t.CommitLSN
	if p.last.tx == 0 {
		tx := p.tracker.Begin(commit, t.CommitTime)
		p.last = position{commit: commit, place: at - 1, tx: tx}
		p.newest = continuity.Transaction{Commit: commit, XID: t.XID, Time: t.CommitTime, Server: p.server}
		if t.XID != 0 && !p.opt.Source.Polls { // else it is a message by itself, or polled: not in the order of commits
			p.status.brought(t.CommitTime)
		}
	}
	p.record.Committed = t.CommitTime
	p.blocked.Store(true)
	err := p.handOver(delivery, p.last.tx, commit, at.ordinal(), give)
	p.blocked.Store(false)
	if err != nil {
		return err
	}
	p.last.place = at
	if at&ofEvent == ofEvent {
		p.last.events++
	}
	return nil
}

// handOver gives the record to the sink, as one of tx.
func (p *pump) handOver(ctx context.Context, tx uint32, commit pglogrepl.LSN, ordinal uint32, give submitFunc) error {
	p.tracker.Add(tx)
	p.record.Tag.Tx, p.record.Tag.Ordinal, p.record.Tag.Commit = tx, ordinal, uint64(commit)
	if err := give(ctx, &p.record); err != nil {
		p.tracker.Done(tx, 1) // it was not handed over, and comes again
		return err
	}
	p.status.received.Add(1)
	p.opt.Metrics.EventReceived(1)
	failpoint.Hit("relay.in-transaction")
	return nil
}

// hold stays at an event that cannot be published. Nothing after it is read,
// nothing at or above it is confirmed. What is wrong is in the row or in the
// configuration, so trying again would give the same: it waits until it is told
// to stop, and the next start sees the row again. A fault that passes ends the
// session, and the next one brings the row again.
func (p *pump) hold(ctx context.Context, c *decoder.Change, cause error) error {
	if event.IsRegistryAway(cause) {
		return cause
	}
	poison := Poison{
		CommitLSN: c.LSN,
		Ordinal:   c.Ordinal,
		Partition: -1,
		Reason:    cause.Error(),
		Since:     p.now(),
	}
	if t := c.Transaction; t != nil {
		poison.CommitLSN, poison.Committed = t.CommitLSN, t.CommitTime
	}
	if c.Relation != nil {
		poison.Table = c.Relation.Namespace + "." + c.Relation.Name
	}
	if reject, ok := errors.AsType[*event.Reject](cause); ok {
		poison.EventID = reject.EventID
		if reject.Table != "" {
			poison.Table = reject.Table
		}
	}
	p.status.setPoison(poison, cause)
	p.log.Error("event cannot be published; the relay is stalled", zap.String("event_id", poison.EventID),
		zap.String("table", poison.Table), zap.Stringer("commit_lsn", poison.CommitLSN),
		zap.Uint32("ordinal", poison.Ordinal), zap.Error(cause))
	p.blocked.Store(true)
	defer p.blocked.Store(false)
	<-ctx.Done()
	return context.Cause(ctx)
}

// incompleteTransactionError: the server went on after a transaction of which we have a part.
type incompleteTransactionError struct{ missing, got pglogrepl.LSN }

func (e *incompleteTransactionError) Error() string {
	return fmt.Sprintf("gap in the stream: the transaction committing at %s was received in part and is not sent again; the server continues at %s", e.missing, e.got)
}

func (e *incompleteTransactionError) Remedy() *problem.Remedy {
	return problem.Do("restart walpost").
		Or("If this recurs, the slot's WAL differs from what was read before: compare the table with Kafka using %q", walpost.Verify)
}
