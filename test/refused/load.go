package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/retry"
)

const sessions = 4

// load writes events at a steady rate. Each aggregate belongs to one session, so that the
// order of its events is that of the table.
type load struct {
	arena    *arena
	phase    atomic.Value
	special  [sessions]chan row
	aside    chan struct{} // closed when the topics that take nothing come into use
	group    *errgroup.Group
	stopping context.CancelFunc
}

// row is one event. What is empty is NULL.
type row struct {
	aggregateType, aggregateID string
	pad                        int
	shard, recordAt            string
}

const insertSQL = `
insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, shard, record_at)
select gen_random_uuid(), $1, id, $3, jsonb_build_object('customer', md5(id), 'pad', repeat('x', $4)), now(), nullif($5, ''), nullif($6, '')::timestamptz
  from unnest($2::text[]) with ordinality as a (id, n) order by n`

func (a *arena) startLoad(ctx context.Context) *load {
	l := &load{arena: a, aside: make(chan struct{})}
	l.phase.Store(warmUp)
	ctx, l.stopping = context.WithCancel(ctx)
	l.group, ctx = errgroup.WithContext(ctx)
	for i := range l.special {
		l.special[i] = make(chan row, 100)
		l.group.Go(func() error { return l.session(ctx, i) })
	}
	l.group.Go(func() error { return l.toNowhere(ctx) })
	return l
}

// stop waits until nothing is written any more.
func (l *load) stop() error {
	l.stopping()
	return l.group.Wait()
}

// interval between two transactions of a session.
const interval = 4 * time.Millisecond

func (l *load) session(ctx context.Context, session int) error {
	db, err := pgx.Connect(ctx, l.arena.pg.DSN(database))
	if err != nil {
		return err
	}
	defer func() { _ = db.Close(context.WithoutCancel(ctx)) }()
	written, next := 0, session
	for began := time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case r := <-l.special[session]:
			if err := l.insert(ctx, db, r, r.aggregateID); err != nil {
				return err
			}
			continue
		case <-time.After(interval):
		}
		// What was missed is made up for, in larger transactions.
		due := int(time.Since(began).Seconds()*float64(l.arena.opt.rate)/sessions) - written
		ids := make([]string, 0, due)
		for range min(due, 200) {
			ids = append(ids, fmt.Sprint(next))
			next = (next + sessions) % (l.arena.opt.aggregates / sessions * sessions)
		}
		if err := l.insert(ctx, db, row{aggregateType: "order", pad: 100}, ids...); err != nil {
			return err
		}
		written += len(ids)
	}
}

// insert is not interrupted: the load has to know whether it was committed.
func (l *load) insert(ctx context.Context, db *pgx.Conn, r row, ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	_, err := db.Exec(context.WithoutCancel(ctx), insertSQL, r.aggregateType, ids, l.phase.Load(), r.pad, r.shard, r.recordAt)
	return err
}

// toNowhere writes to the topics that take nothing.
func (l *load) toNowhere(ctx context.Context) error {
	db, err := pgx.Connect(ctx, l.arena.pg.DSN(database))
	if err != nil {
		return err
	}
	defer func() { _ = db.Close(context.WithoutCancel(ctx)) }()
	select {
	case <-l.aside:
	case <-ctx.Done():
		return nil
	}
	for n := 0; retry.Wait(ctx, 50*time.Millisecond) == nil; n++ {
		for _, name := range []string{missing, closed} {
			if err := l.insert(ctx, db, row{aggregateType: name}, fmt.Sprint(n%20)); err != nil {
				return err
			}
		}
	}
	return nil
}

// kinds are the reasons for which Kafka refuses an event, or none can be made, as far as
// walpost's own configuration can bring them about.
var kinds = []struct {
	reason, what string
	count        int
	row          row
}{
	{"MESSAGE_TOO_LARGE", "larger than max.message.bytes", 10, row{aggregateType: "order", pad: 300_000}},
	{"not_mappable", "with a partition that is no number", 8, row{aggregateType: "order", shard: "none"}},
	{"not_mappable", "whose topic would have no valid name", 8, row{aggregateType: "no topic"}},
	{"no_such_partition", "for a partition that is not there", 8, row{aggregateType: "sharded", shard: "3"}},
	{"INVALID_TIMESTAMP", "of next year", 8, row{aggregateType: "dated", recordAt: "next year"}},
	{"RECORD_LIST_TOO_LARGE", "larger than segment.bytes", 8, row{aggregateType: "segmented", pad: 1_500_000}},
}

// hit says whether an aggregate of the load has a refused event: those come first.
func hit(aggregate int) bool { return aggregate < kinds[0].count+kinds[1].count }

func (l *load) write(ctx context.Context, aggregate int, r row) error {
	select {
	case l.special[aggregate%sessions] <- r:
		return nil
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), l.stop())
	}
}

// begin writes an event to each topic that exists, so that they are in use before anything is measured.
func (l *load) begin(ctx context.Context) error {
	for _, name := range []string{"dated", "segmented", "sharded", control} {
		for n := range 12 { // some for each partition
			if err := l.write(ctx, n, row{aggregateType: name, aggregateID: fmt.Sprint("first ", n)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// take writes events of the same sizes that Kafka takes, for the comparison.
func (l *load) take(ctx context.Context) error {
	n := 0
	for _, k := range kinds {
		for range k.count {
			if err := l.write(ctx, n, row{aggregateType: control, aggregateID: fmt.Sprint(n), pad: k.row.pad}); err != nil {
				return err
			}
			time.Sleep(l.arena.opt.apart)
			n++
		}
	}
	return nil
}

// refuse writes them, with an event of the same aggregate after each.
func (l *load) refuse(ctx context.Context) error {
	close(l.aside)
	n, total := 0, 0
	var said []string
	for _, k := range kinds {
		r := k.row
		if r.recordAt != "" {
			r.recordAt = time.Now().AddDate(1, 0, 0).UTC().Format(time.RFC3339)
		}
		for range k.count {
			r.aggregateID = fmt.Sprint(n)
			rows := []row{r}
			if r.aggregateType != "no topic" {
				rows = append(rows, row{aggregateType: r.aggregateType, aggregateID: r.aggregateID})
			}
			for _, one := range rows {
				if err := l.write(ctx, n, one); err != nil {
					return err
				}
			}
			time.Sleep(l.arena.opt.apart)
			n++
		}
		total += k.count
		said = append(said, fmt.Sprintf("%d %s", k.count, k.what))
	}
	l.arena.say("%d events that cannot be published: %s; and 20 a second each for a topic that does not exist, and one without WRITE", total, strings.Join(said, ", "))
	return nil
}
