package backfill

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Options are what a Job uses besides its rows.
type Options struct {
	Store Store
	Kafka Kafka
	// Topics reports whether the configuration can produce a topic. It may be nil.
	Topics func(name string) bool
	Log    *zap.Logger
	Now    func() time.Time
}

// Job is a Plan bound to a snapshot.
type Job struct {
	Plan
	// Scan says where Kafka may have the rows already.
	Scan Scan
	// Failures are the gaps, or parts of them, that stay open because their tables are not read. Gaps has the rest.
	Failures []Failure

	opt      Options
	rows     Rows
	hasOlder map[uint32]bool   // the tables with rows from before the gaps
	parents  map[string]string // the partitioned table above each selected partition
	tables   []Table           // the selected ones
}

// Scan extends the deduplication scan beyond the checkpoint's offsets. The zero value adds nothing.
type Scan struct {
	// From are offsets older than the checkpoint's.
	From map[checkpoint.Partition]int64
	// Whole are topics that are read from their beginning or from a time, or nil.
	Whole *dedup.Since
	// AnyProducer says that others may have written these events, as to a mirrored topic.
	AnyProducer bool
}

// ErrNeedsFrom is the cause of a failure that only an operator's choice of rows resolves.
var ErrNeedsFrom = errors.New("the rows must be chosen with --from")

// UndecidedError says that nothing shows which rows were published, so an operator has to choose them.
type UndecidedError struct{ Doubt *problem.Error }

func (e *UndecidedError) Error() string { return e.Doubt.Text }

// Prepare finds out which rows are from before the gaps, and where to look for the others in Kafka.
func Prepare(ctx context.Context, plan Plan, rows Rows, opt Options) (*Job, error) {
	j := &Job{Plan: plan, opt: opt, rows: rows, hasOlder: make(map[uint32]bool), parents: make(map[string]string)}
	if err := j.addParents(ctx); err != nil {
		return nil, err
	}
	j.findUnreadable()
	recent := j.oldest().LastTransactions
	if j.fromDump() {
		recent = nil // transaction ids of another database
	}
	idsTell := true
	for _, def := range rows.Tables() {
		if !j.HasTable(def) {
			continue
		}
		anchor, err := rows.Anchor(ctx, def, recent)
		if err != nil {
			return nil, err
		}
		j.hasOlder[def.OID] = anchor.Older
		idsTell = idsTell && anchor.Older
		j.tables = append(j.tables, Table{def: def, Anchored: anchor.Kept, NeverTruncated: anchor.NeverTruncated})
	}
	j.planScan(idsTell)
	for i := range j.tables {
		t := &j.tables[i]
		err := j.narrow(ctx, t)
		if undecided, ok := errors.AsType[*UndecidedError](err); ok {
			j.Unread[t.def.PublishedAs().String()] = undecided.Doubt
		} else if err != nil {
			return nil, err
		}
	}
	if err := j.planSearch(ctx); err != nil {
		return nil, err
	}
	j.separateUnread()
	return j, nil
}

// addParents selects the partitioned table above each selected partition: the snapshot reads partitions through it.
func (j *Job) addParents(ctx context.Context) error {
	named := j.Tables
	j.Tables = maps.Clone(named)
	for table := range named {
		parent, err := j.rows.Above(ctx, table)
		if err != nil {
			return err
		}
		if parent != "" {
			j.Tables[parent] = true
			j.parents[table] = parent
		}
	}
	return nil
}

// planScan looks after the gaps' offsets. If transaction ids do not separate the rows from before the
// gaps, any row may have been published, and the topics are read from their beginning.
func (j *Job) planScan(idsTell bool) {
	if j.ofAnyAge() {
		return // planSearch finds the topics of these tables
	}
	idsTell = idsTell || checkpoint.PartitionsOf(j.Gaps) != nil // a new partition has no older row, and planSearch covers those that it has
	offsets := j.offsets()
	j.Scan.AnyProducer = j.WasPublished()
	if !j.WasPublished() { // else the offsets count records that are gone
		j.Scan.From = offsets
		if idsTell {
			return
		}
	}
	written := make(map[string]bool)
	for p := range offsets {
		written[p.Topic] = true
	}
	reachable := j.opt.Topics
	if !j.historyLost() {
		reachable = nil
	}
	j.Scan.Whole = &dedup.Since{All: true, Topics: func(name string) bool { return written[name] || reachable != nil && reachable(name) }}
}

func (j *Job) otherSlots(ctx context.Context, entry string) ([]checkpoint.OtherSlot, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return j.opt.Store.OtherSlots(ctx, entry)
}

// narrow leaves out the rows published before the gaps where transaction ids do not identify them, as
// after a dump or a table rewrite.
func (j *Job) narrow(ctx context.Context, t *Table) error {
	if (j.WasPublished() || j.ofAnyAge() || j.manual()) && j.Wanted.From.IsZero() {
		return nil // everything that Kafka lacks is wanted
	}
	by := tablescan.Narrowing{Rows: j.oldest().LastRows, Copied: j.fromDump(), All: j.Wanted.All, From: j.Wanted.From}
	if by.From.IsZero() && slices.ContainsFunc(j.rows.Tables(), func(former *catalog.Definition) bool { return former.Was == t.def.Table }) {
		// It replaced the table that was published last, so all its rows are newer than that table's anchor.
		t.Anchored = t.Anchored || t.NeverTruncated
		return nil
	}
	if !by.All {
		by.CheckNewer = func(oldest time.Time, _ bool) error { return j.refuseIfNewerExpired(ctx, t.def, oldest) }
	}
	switch known, err := j.rows.Narrow(ctx, t.def, by); {
	case err != nil:
		return err
	case known == tablescan.Unknown && j.Scan.Whole != nil:
		return j.refuseIfExpired(ctx, t.def)
	case known == tablescan.ByNumber && (t.NeverTruncated || by.Copied):
		t.Anchored = true // a truncated table may have been reloaded without its newer rows
	}
	return nil
}

// refuseIfExpired returns an UndecidedError if Kafka has deleted records: the backfill could then publish
// everything that was ever written to the table again.
func (j *Job) refuseIfExpired(ctx context.Context, table *catalog.Definition) error {
	first, err := j.opt.Kafka.OffsetsSince(ctx, *j.Scan.Whole)
	if err != nil {
		return err
	}
	for p, offset := range first {
		if offset > 0 {
			return &UndecidedError{&problem.Error{
				Err: ErrNeedsFrom,
				Text: fmt.Sprintf("walpost cannot determine which rows of %s were published before: the table was rewritten, or came from a dump, and Kafka has deleted records, such as the first %d of %s/%d",
					table, offset, p.Topic, p.Number),
				Fix: chooseRows,
			}}
		}
	}
	return nil
}

var chooseRows = problem.Do(`%q counts the events that Kafka lacks; %q publishes those written since TIME, and "--from all" all of them`,
	walpost.RecoverPlan, walpost.RecoverFrom)

// refuseIfNewerExpired is refuseIfExpired for the rows after the last one that is known as published. That
// knowledge lags unless the relay stopped cleanly, so only Kafka shows whether they were published, and only
// while it keeps records of their age.
func (j *Job) refuseIfNewerExpired(ctx context.Context, table *catalog.Definition, oldest time.Time) error {
	if j.Scan.Whole == nil {
		return nil
	}
	first, err := j.opt.Kafka.OffsetsSince(ctx, *j.Scan.Whole)
	if err != nil {
		return err
	}
	var cut []string
	for p, offset := range first {
		if offset > 0 {
			cut = append(cut, p.Topic)
		}
	}
	if cut = unique(cut); len(cut) == 0 {
		return nil
	}
	topics, err := j.opt.Kafka.DescribeTopics(ctx, cut)
	if err != nil {
		return err
	}
	for _, name := range cut {
		if t := topics[name]; t.Unknown != nil || t.Bounded || t.Keeps > 0 && j.opt.Now().Sub(oldest) > t.Keeps {
			return &UndecidedError{&problem.Error{
				Err:  ErrNeedsFrom,
				Text: fmt.Sprintf("walpost cannot determine which rows of %s were published last before the table was dumped or rewritten, and topic %s may have deleted their records by retention", table, name),
				Fix: chooseRows.
					Or("if %q succeeded before, and nothing was written since: %q", walpost.Drain, walpost.GiveUp),
			}}
		}
	}
	return nil
}

// Result is what publishing a snapshot has done.
type Result struct {
	Rows      int    // handed to the sink
	Published uint64 // of those, the ones that Kafka lacked
	// Topics are those of Selection.Topics to which a row belonged.
	Topics map[string]bool
}
