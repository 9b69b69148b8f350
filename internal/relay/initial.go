package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/failpoint"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Initial is the part of slot.Snapshot that the relay uses, with the tables that
// are to be read.
type Initial interface {
	// History is the position at which the tables are seen as they were.
	History() slot.History
	// Start is where the stream will begin; not after History.
	Start() pglogrepl.LSN
	Taken() time.Time
	Tables() []*slot.Definition
	Rows(ctx context.Context, table *slot.Definition, each func(row [][]byte, long *slot.Long) error) error
	// MakeSlot makes the slot, once everything is delivered. Before that a slot
	// would say that it is.
	MakeSlot(context.Context) error
	Close(context.Context)
}

// Missing are rows of which some may be missing in Kafka.
type Missing interface {
	Initial
	// Kept says whether the tables have rows that are older, and whether they still have
	// all that were asked for. recent is what the gap knows of the rows before it; same says
	// that the tables are known to be those of that time. With newTables it asks of these alone.
	Kept(ctx context.Context, recent []string, same bool, newTables func(*slot.Definition) bool) (slot.Kept, error)
	// Above is the topmost partitioned table of the one with this name; empty: it is no partition.
	Above(ctx context.Context, table string) (string, error)
	// Narrow leaves out of Rows what is known as published where transaction ids do not tell.
	// unknown are the tables of which nothing tells it. With ByNumber, each table has rows from before, or has kept all.
	Narrow(ctx context.Context, by slot.Narrowing) (known slot.Narrowed, unknown []string, err error)
	// Holes says which rows the tables lack, by their numbers: see slot.Snapshot.
	Holes(ctx context.Context, recent []string, all bool) error
	// Written says whether a table exists, which Tables may not have, and has rows of those that were asked for. After a dump only its
	// name tells which one it is, and oid is zero. It is not known where the role may not read the table, where that is locked, or
	// where it takes long: some seconds, or minutes when an operator has asked.
	Written(ctx context.Context, oid, name string, asked bool) (written, known bool, err error)
	// Emptied tells of rows that Rows has left out, because they have lost their payloads; nil: there were none.
	Emptied() *slot.Error
	// Replaced are those of the tables that had another name for a while, since the publication was as in the mark.
	Replaced(ctx context.Context, mark string, tables []*slot.Definition) ([]slot.Table, error)
	// Unread are published tables with the columns of an outbox table, which is not read.
	Unread(ctx context.Context) ([]slot.Table, error)
}

// initial publishes what comes before the stream. An attempt that fails is made
// again, and so is one that a killed relay had begun: what it delivered is found
// in Kafka and not sent again. over says that the relay ends here.
func (r *Relay) initial(intake, delivery context.Context) (over bool, err error) {
	if r.initialDone || r.opt.Initial == nil {
		return false, nil
	}
	naming, stopNaming := r.status.whileNaming(intake)
	rows, err := r.opt.Initial(naming)
	stopNaming()
	if err != nil {
		return false, err
	}
	if rows == nil {
		r.initialDone = true
		return r.opt.InitialOnly, nil
	}
	defer rows.Close(context.WithoutCancel(intake))
	r.initialFound = true
	r.status.connecting(r.now(), rows.History())
	r.log.Info("snapshot", zap.Stringer("lsn", rows.History().LSN), zap.Int("tables", len(rows.Tables())))
	again := rows.Start() < rows.History().LSN
	n, err := r.pump.initial(intake, delivery, rows)
	if settled := r.awaitSettled(intake, delivery); err == nil {
		err = settled
	}
	if err == nil {
		err = failpoint.Fail("relay.before-slot")
	}
	if err == nil {
		err = rows.MakeSlot(intake)
	}
	if err == nil {
		failpoint.Hit("relay.after-slot")
		r.recovery.noteDelivered(intake, rows.Start(), !again)
	}
	// Some of these rows come again: with another attempt, or from the stream of a
	// slot that existed before. So the next session looks for them in Kafka.
	if err != nil || again {
		r.recovery.recoverAgain()
	} else if !r.opt.InitialOnly {
		r.resetPositions() // this process has confirmed nothing, and would take its new slot for one that was moved
	}
	if err != nil {
		return false, err
	}
	r.initialDone = true
	r.log.Info("snapshot delivered", zap.Int("rows", n))
	return r.opt.InitialOnly, nil
}

// awaitAllSettled is awaitSettled for a session that is to begin as that of a new process. Until then there is no stream, and nothing
// is released from quarantine. So a full one keeps what is in flight all the same. That is no more than the relay has in memory.
func (r *Relay) awaitAllSettled(intake, delivery context.Context) error {
	r.quarantine.beyond.Store(true)
	defer r.quarantine.beyond.Store(false)
	return r.awaitSettled(intake, delivery)
}

// awaitSettled waits until nothing is in flight; after intake has ended, not longer
// than a stop may take.
func (r *Relay) awaitSettled(intake, delivery context.Context) error {
	if _, events, _ := r.tracker.Pending(); events > 0 {
		r.status.connecting(r.now(), r.status.history()) // the reason is Kafka's from here on, and not why the last session ended
	}
	if aside := r.quarantine.sink; aside != nil {
		aside.Settling(true)
		defer aside.Settling(false)
	}
	ctx, cancel := context.WithCancelCause(delivery)
	defer cancel(nil)
	defer context.AfterFunc(intake, func() {
		time.AfterFunc(r.opt.DrainTimeout, func() { cancel(ErrDrainIncomplete) })
	})()
	err := r.settled(ctx)
	if err == nil {
		r.quarantine.table.Store(0) // the stream's transactions get its name
	}
	return err
}

// settled waits until nothing is in flight.
func (r *Relay) settled(ctx context.Context) error {
	for {
		if _, events, _ := r.tracker.Pending(); events == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.confirmer.progress: // only we receive from it: there is no session yet
		}
	}
}

// initial submits the rows of the snapshot, as if one transaction had inserted
// them. It returns their number.
func (p *pump) initial(intake, delivery context.Context, rows Initial) (n int, err error) {
	waiting, cancel := context.WithCancelCause(intake)
	defer cancel(nil)
	defer context.AfterFunc(delivery, func() { cancel(context.Cause(delivery)) })()
	p.waitsForServer.Store(false)
	p.blocked.Store(true)
	defer func() {
		p.waitsForServer.Store(true)
		p.blocked.Store(false)
	}()
	left, err := p.recovery.load(waiting)
	if err != nil {
		return 0, err
	}
	if left != nil && left.SystemID == rows.History().SystemID {
		p.tables.recall(left.Tables, p.opt.Translator.Lookup)
	}
	if err := p.recovery.begin(waiting, rows.History(), rows.History().LSN, left, true); err != nil {
		return 0, err
	}
	at := rows.Start()
	tx := p.tracker.Begin(at, rows.Taken())
	p.quarantine.table.Store(tx)
	// The mark stays where it is: the slot's position says what is confirmed.
	defer p.tracker.Seal(tx, 0)
	p.last = position{commit: at} // positions never go back
	change := decoder.Change{
		Kind: decoder.KindInsert, LSN: rows.History().LSN,
		Transaction: &decoder.Transaction{CommitLSN: at, EndLSN: at, CommitTime: rows.Taken()},
	}
	for _, table := range rows.Tables() {
		if p.onlyTables != nil && !p.onlyTables[streamedAs(table)] {
			continue
		}
		change.Relation = RelationOf(table)
		plan, err := p.findPlan(waiting, &change)
		if err != nil {
			return n, err
		}
		if plan == nil {
			return n, fmt.Errorf("snapshot: %s is not a configured table", table)
		}
		record := plan.Record
		if s, ok := plan.(route.SnapshotPlan); ok {
			record = s.SnapshotRecord
		}
		change.New = make([]decoder.Value, len(table.Columns))
		err = rows.Rows(waiting, table, func(row [][]byte, long *slot.Long) error {
			p.turns.Add(1)
			change.Ordinal++
			Fill(&change, row, long)
			if isLarge(&change) {
				defer p.forget(&change, plan)
			}
			var publish bool
			var err error
			p.rowKept = long != nil // the table has it
			if long == nil {
				publish, err = record(&change, &p.record)
			} else {
				err = TooLarge(&change, plan)
			}
			give, aside := p.send, err != nil
			placed, _ := plan.(route.PlacedPlan)
			if aside {
				p.rowKept = p.rowKept || table.Select == "" && hasEventID(err) // a large one is read there again
				var why error
				if give, why = p.setAside(&change, placed, err); why != nil {
					return p.hold(waiting, &change, why)
				}
				publish = true
			}
			if !publish {
				p.status.ignore("not_insert")
				return nil
			}
			delete(p.withoutRows, p.record.Topic)
			give, aside, err = p.applyDecisions(waiting, &change, placed, give, aside)
			delete(p.withoutRows, p.record.Topic) // an operator may have moved it
			if err != nil || give == nil || p.onlyTopics != nil && !p.onlyTopics[p.record.Topic] {
				return err
			}
			if aside && p.record.Topic != "" {
				// Kafka may refuse an older row of its key. Rows of the table have no positions, and are released in the
				// order in which they came into quarantine.
				if err := p.quarantine.sink.SettleTopic(waiting, p.record.Topic); err != nil {
					return err
				}
			}
			if err := p.handOver(waiting, tx, at, change.Ordinal, give); err != nil {
				if _, config := errors.AsType[*sink.InARowError](err); config {
					return p.hold(waiting, &change, err)
				}
				return err
			}
			n++
			return nil
		})
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// forget drops what refers to a row. So a large one is not in memory any more when the next one is read.
func (p *pump) forget(c *decoder.Change, plan route.Plan) {
	route.Forget(plan)
	clear(c.New)
	p.record = sink.Record{Tag: p.record.Tag}
}

// Fill gives a change the values of a row of its table.
func Fill(c *decoder.Change, row [][]byte, long *slot.Long) {
	c.Long = 0
	for i, v := range row {
		to := &c.New[i]
		switch to.Data = v; {
		case long != nil && long.LeftOut[i]:
			to.Kind = decoder.Unchanged
		case v == nil:
			to.Kind = decoder.Null
		default:
			to.Kind = decoder.Text
		}
	}
	if long != nil {
		c.Long = long.Bytes
	}
}

// streamedAs is the name under which the stream would bring the rows of a table.
func streamedAs(table *slot.Definition) string {
	rel := RelationOf(table)
	return slot.Table{Schema: rel.Namespace, Name: rel.Name}.String()
}

// RelationOf describes a table as the stream would.
func RelationOf(table *slot.Definition) *decoder.Relation {
	rel := &decoder.Relation{OID: table.OID, Namespace: table.Schema, Name: table.Name}
	if table.Was.Name != "" {
		rel.Namespace, rel.Name = table.Was.Schema, table.Was.Name
	}
	for _, c := range table.Columns {
		rel.Columns = append(rel.Columns, decoder.Column{Name: c.Name, TypeOID: c.TypeOID, TypeMod: c.TypeMod, BaseOID: c.BaseOID})
	}
	return rel
}
