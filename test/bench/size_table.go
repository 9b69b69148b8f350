package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	loadTransactions   = 1000
	eventsPerAggregate = 10
)

// largeOutbox is an outbox table with history, and the walpost installation on it.
type largeOutbox struct {
	*rig
	name      string   // of the slot and the topic
	db        string   // empty: the rig's database
	noteBytes int      // the size of a payload
	flags     []string // for the relay and every command

	relay       *walpost // nil while none runs
	rows        int      // inserted so far
	records     int      // expected in the topic
	lastCleanup float64  // Unix time
	peak        memory   // of any process in the current job
}

// create replaces the outbox table and removes walpost's objects. The table is filled without checks, indexes or WAL.
// Its persistence is changed in the catalog, because SET LOGGED would copy it into the WAL; the server is never restarted.
func (o *largeOutbox) create(ctx context.Context, fill step) error {
	const setPersistence = "update pg_class set relpersistence = '%c' where oid = 'outbox_events'::regclass"
	if err := o.offsets.create(ctx, topic.Spec{Name: o.name, Partitions: partitions}); err != nil {
		return err
	}
	return inOrder(
		o.dropOutbox,
		o.execute("create table outbox_events (like outbox_template including all)", fmt.Sprintf(setPersistence, 'u')),
		fill,
		o.execute("vacuum outbox_events", fmt.Sprintf(setPersistence, 'p'),
			"alter table outbox_events add primary key (event_id)", "create index on outbox_events using brin (created_at)", "analyze outbox_events"),
	)(ctx)
}

// dropOutbox drops the outbox table and walpost's objects.
func (r *rig) dropOutbox(ctx context.Context) error {
	return r.exec(ctx, "drop table outbox_events", "drop publication if exists "+publication, "drop schema walpost cascade")
}

// loadRows inserts rows whose times, and each aggregate's events, are spread evenly over a period.
func (o *largeOutbox) loadRows(rows int, from time.Time, period time.Duration) step {
	return func(ctx context.Context) error {
		for i := range time.Duration(loadTransactions) {
			if err := o.insert(ctx, rows/loadTransactions, rows/eventsPerAggregate, from.Add(period/loadTransactions*i)); err != nil {
				return err
			}
		}
		return nil
	}
}

// write inserts current events of ten aggregates.
func (o *largeOutbox) write(rows int) step {
	return func(ctx context.Context) error { return o.insert(ctx, rows, 10, time.Now()) }
}

// insert writes one transaction. The ids are version 7 UUIDs.
func (o *largeOutbox) insert(ctx context.Context, rows, aggregates int, at time.Time) error {
	_, err := o.sql.Exec(ctx, `
insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
select ($1 || lpad(to_hex(n), 15, '0'))::uuid, 'order', n % $2, 'Placed', '{"note": "`+strings.Repeat("x", o.noteBytes)+`"}', $3::timestamptz, $3
  from generate_series($4::bigint, $5) n`, fmt.Sprintf("%012x70008", at.UnixMilli()), aggregates, at, o.rows+1, o.rows+rows)
	o.rows += rows
	return err
}

// tableCounters are the table's size in blocks, and the heap blocks and rows that walpost has read from it.
type tableCounters struct {
	size, blocks, rows float64
	indexBlocks        float64
	temporary          float64 // bytes of the database's temporary files
}

func (o *largeOutbox) readCounters(ctx context.Context) (c tableCounters, err error) {
	err = o.sql.QueryRow(ctx, `
select pg_relation_size(relid) / 8192, heap_blks_read + heap_blks_hit, seq_tup_read + idx_tup_fetch, idx_blks_read + idx_blks_hit,
       (select temp_bytes from pg_stat_database where datname = current_database())
  from pg_statio_user_tables join pg_stat_user_tables using (relid) where relid = 'outbox_events'::regclass`).
		Scan(&c.size, &c.blocks, &c.rows, &c.indexBlocks, &c.temporary)
	return c, err
}
