package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const rowsPerTx = 100

// dropChecksSQL drops the outbox's check constraints. They are most of the cost of a single insert, and leave no trace in the WAL.
const dropChecksSQL = `
do $$ declare c name; begin
  for c in select conname from pg_constraint where conrelid = 'outbox_events'::regclass and contype = 'c' loop
    execute format('alter table outbox_events drop constraint %I', c);
  end loop;
end $$`

// createFill makes the procedure that writes a backlog: rows of 10,000
// aggregates with about 300 bytes of jsonb text, perTx of them in a transaction.
const createFill = `
create procedure fill(total int, per_tx int, aggregates int, note int, types int, schemas int default 0) language plpgsql as $$
begin
  for i in 0 .. total / per_tx - 1 loop
    if schemas > 0 then
      perform set_config('search_path', 'tenant_' || i % schemas, true);
    end if;
    insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
    select gen_random_uuid(), 'Bench' || case when types > 0 then (g % types)::text else '' end, 'customer-' || g % aggregates, 'OrderPlaced',
           jsonb_build_object('seq', g, 'order', md5(g::text), 'customer', md5((g % 10000)::text),
             'amount', g % 100000 / 100.0, 'currency', 'EUR', 'status', 'placed',
             'lines', jsonb_build_array(jsonb_build_object('sku', 'SKU-' || g % 997, 'count', g % 7),
                                        jsonb_build_object('sku', 'SKU-' || g % 991, 'count', g % 5)),
             'note', repeat('x', note)),
           clock_timestamp()
    from generate_series(i * per_tx + 1, (i + 1) * per_tx) g;
    commit;
  end loop;
end $$`

// fill writes a backlog and returns the WAL position after it.
func (r *rig) fill(ctx context.Context, rows, perTx int) (end string, err error) {
	return r.fillWith(ctx, point{rows: rows, perTx: perTx, aggregates: 10_000, payload: 40})
}

func (r *rig) fillWith(ctx context.Context, p point) (end string, err error) {
	start := time.Now()
	// The call commits inside, so it must not run in a transaction of ours.
	err = r.exec(ctx,
		"set synchronous_commit = off; set plan_cache_mode = force_generic_plan", // or each insert is planned again
		fmt.Sprintf("call fill(%d, %d, %d, %d, %d, %d)", p.rows, p.perTx, p.aggregates, p.payload, p.types, p.schemas),
		"reset synchronous_commit; reset plan_cache_mode",
		"checkpoint")
	if err != nil {
		return "", err
	}
	if err := r.sql.QueryRow(ctx, "select pg_current_wal_lsn()").Scan(&end); err != nil {
		return "", err
	}
	r.say("%s rows written, %s per transaction, in %.1f s", number(float64(p.rows), 0), number(float64(p.perTx), 0), time.Since(start).Seconds())
	return end, nil
}

// phase is one backlog and those who drain it.
type phase struct {
	name      string
	rows      int
	perTx     int
	rounds    int
	consumers []string
}

// copyBacklogSlot creates a slot that has the whole backlog before it.
func (r *rig) copyBacklogSlot(ctx context.Context, name string) error {
	_, err := r.sql.Exec(ctx, "select pg_copy_logical_replication_slot($1, $2)", backlogSlot, name)
	return err
}

// writeBacklog replaces the backlog of backlogSlot, and returns the WAL position after it.
func (r *rig) writeBacklog(ctx context.Context, rows, perTx int) (end string, err error) {
	if err := errors.Join(r.dropSlots(ctx, backlogSlot), r.createSlot(ctx, backlogSlot)); err != nil {
		return "", err
	}
	return r.fill(ctx, rows, perTx)
}

// forgetRelays deletes the checkpoints of earlier relays, which the next one would examine at its start.
func (r *rig) forgetRelays(ctx context.Context) error {
	return r.exec(ctx, "truncate walpost.checkpoint, walpost.checkpoint_offset")
}

// drainCopy drains the backlog as a first start, from a copy of its slot.
func (r *rig) drainCopy(ctx context.Context, j job) (Drain, error) {
	if err := errors.Join(r.forgetRelays(ctx), r.copyBacklogSlot(ctx, j.slot)); err != nil {
		return Drain{}, err
	}
	segments := tcpSegments()
	d, err := r.drain(ctx, j)
	if err != nil {
		return d, fmt.Errorf("%s: %w", j.consumer, err)
	}
	d.Segments = tcpSegments() - segments
	r.say("%s: %s: %s rows/s, CPU %.1f µs/event", j.slot, j.consumer, number(d.wholeRate(), 0), d.cpuMicros())
	return d, r.dropSlots(ctx, j.slot)
}

// backlog writes the rows, and lets the consumers drain them in turns. After an error, the sheet has the complete rounds.
func (r *rig) backlog(ctx context.Context, p phase) (*Sheet, error) {
	sheet := newSheet(fmt.Sprintf("%s: %s rows, %d per transaction", p.name, number(float64(p.rows), 0), p.perTx),
		colWholeRate, colOfLimit, colCPU, colMemory, colAnonymous, colFirst, colRate, colLead, colOfOther, colCPUOfOther, colOfOwn, colCPURatio, colSenderMicros, colAllocs, colPerRequest, colSegments)
	end, err := r.writeBacklog(ctx, p.rows, p.perTx)
	if err != nil {
		return sheet, err
	}
	for round := range p.rounds {
		var drains []Drain
		for _, consumer := range turns(round, p.consumers) {
			if isDebezium(consumer) && p.rounds-round > cmp.Or(r.opt.debeziumRounds, p.rounds) {
				continue
			}
			slot := fmt.Sprintf("bench_%s_%d_%d", p.name, round, slices.Index(p.consumers, consumer))
			d, err := r.drainCopy(ctx, job{consumer: consumer, slot: slot, rows: p.rows, end: end})
			if err != nil {
				return sheet, err
			}
			drains = append(drains, d)
		}
		sheet.addDrains(drains)
	}
	return sheet, r.dropSlots(ctx, backlogSlot)
}
