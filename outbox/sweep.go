package outbox

import (
	"context"
	"fmt"
	"time"
)

// sweepMargin is how much longer a row is kept than events are refused: for
// clocks that differ, and for transactions that were long on the way.
const sweepMargin = time.Hour

// SweepPolicy says how long rows are kept; 0 keeps them for ever. What is parked
// and not resolved is always kept.
type SweepPolicy struct {
	// Processed is for processed_events: at least ConsumerOptions.Floor and an
	// hour. It should be longer than the topic keeps records.
	Processed time.Duration
	// Positions is for aggregates of which nothing has come for so long; also at
	// least Floor and an hour. Only a consumer with FirstAny, or one that ignores
	// versions, may forget positions.
	Positions time.Duration
	// Resolved is for parked events that have been applied or discarded.
	Resolved time.Duration
	// Batch is how many rows one transaction deletes; 1000.
	Batch int
}

// SweepReport counts what was deleted, or would be.
type SweepReport struct {
	Processed, Positions, Resolved int64
	// Floor is since when events can be known again; zero when processed_events
	// is kept for ever.
	Floor  time.Time
	DryRun bool
	// Busy says that another instance is sweeping, so this one did nothing.
	Busy bool
}

const (
	sweepLock  = `select pg_try_advisory_xact_lock(hashtextextended($1::text, 0))`
	raiseFloor = `insert into {schema}consumer_floors as f (consumer, floor, positions)
values ($1, coalesce(now() - make_interval(secs => $2::float8), '-infinity'),
  greatest(now() - make_interval(secs => $3::float8), case when $4::boolean then now() - make_interval(secs => $2::float8) end))
on conflict (consumer) do update set floor = greatest(f.floor, excluded.floor), positions = greatest(f.positions, excluded.positions)
returning nullif(floor, '-infinity')`
	wouldRaise = `select nullif(greatest(now() - make_interval(secs => $2::float8), (select floor from {schema}consumer_floors where consumer = $1)), '-infinity')`
)

// sweeping is one table's part: the rows that may go, by the cutoff in $2.
type sweeping struct {
	table, where string
	age          time.Duration
	count        *int64
}

// Sweep deletes what the policy does not keep, in batches. Instances may call it
// at the same time: one of them sweeps. Dry, it only counts.
//
// Before it deletes from processed_events or consumer_positions it raises the
// consumer's floor, for every instance and for good. Events below it that were known by
// these rows are refused from then on, because the database does not tell any more whether
// they were applied.
//
// An event without a time of its own is dated by its record, which a snapshot renews. A backfill
// adds the row's time, if the table has a time column and the row is older than a day. Where that does
// not protect such events, the outbox's retention must be set, and shorter than the policy's.
func (c *Consumer) Sweep(ctx context.Context, p SweepPolicy, dry bool) (SweepReport, error) {
	report := SweepReport{DryRun: dry}
	if err := p.Check(c.opt); err != nil {
		return report, err
	}
	if p.Batch == 0 {
		p.Batch = 1000
	}
	// The cutoffs are fixed before the floor is raised, so that a long sweep cannot overtake the floor.
	var start time.Time
	if err := c.queryRow(ctx, "sweep consumer "+c.opt.Name, "select now()", nil, &start); err != nil {
		return report, err
	}
	if p.Processed > 0 || p.Positions > 0 {
		// Who ignores versions knows events with versions by their ids, too.
		sql, args := raiseFloor, []any{c.opt.Name, floorAge(p.Processed), floorAge(p.Positions), c.opt.Versions == IgnoreVersions}
		if dry {
			sql, args = wouldRaise, args[:2]
		}
		var floor *time.Time
		err := c.sweepTx(ctx, dry, &report, func(tx transaction) error { return tx.queryRow(ctx, c.sql.fill(sql), args...).Scan(&floor) })
		if err != nil || report.Busy {
			return report, err
		}
		if floor != nil {
			report.Floor = *floor
		}
	}
	for _, s := range []sweeping{
		{"processed_events", "consumer = $1 and processed_at < $2::timestamptz", p.Processed, &report.Processed},
		// A position goes with everything that hangs on it, or not at all.
		{"consumer_positions", `consumer = $1 and updated_at < $2::timestamptz and not exists (
 select from {schema}parked_events p where p.consumer = t.consumer and p.aggregate_type = t.aggregate_type and p.aggregate_id = t.aggregate_id and p.resolved_at is null)`,
			p.Positions, &report.Positions},
		{"parked_events", "consumer = $1 and resolved_at < $2::timestamptz", p.Resolved, &report.Resolved},
	} {
		if s.age == 0 {
			continue
		}
		if err := c.sweepTable(ctx, s, start.Add(-s.age), p.Batch, &report); err != nil || report.Busy {
			return report, err
		}
	}
	return report, nil
}

// floorAge is the age in seconds from which on rows that were kept for so long may be gone; nil: never.
func floorAge(kept time.Duration) *float64 {
	if kept == 0 {
		return nil
	}
	age := (kept - sweepMargin).Seconds()
	return &age
}

// Check returns the error with which Sweep would refuse the policy, for a consumer with these options.
func (p SweepPolicy) Check(o ConsumerOptions) error {
	wrong := func(text, hint string) error {
		return &Error{Text: "sweep consumer " + o.Name + ": " + text, HintText: hint}
	}
	if p.Processed < 0 || p.Positions < 0 || p.Resolved < 0 || p.Batch < 0 {
		return wrong("a numeric option is negative", "leave it 0 to keep the rows indefinitely")
	}
	if (p.Processed > 0 || p.Positions > 0) && o.Floor == 0 {
		return wrong("the consumer has no floor, so swept events could be applied again", "set ConsumerOptions.Floor on every instance first")
	}
	least := o.Floor + sweepMargin
	for _, age := range []time.Duration{p.Processed, p.Positions} {
		if age > 0 && age < least {
			return wrong(fmt.Sprintf("%s is less than %s (the floor plus one hour)", age, least), "keep the rows longer, or lower the floor")
		}
	}
	o.setDefaults()
	if p.Positions > 0 && o.FirstVersion == FirstOne {
		return wrong("cannot delete the positions of a consumer that requires version 1 first",
			"leave Positions 0, which keeps one row for each aggregate; "+
				"or set FirstVersion to FirstAny, which skips an aggregate's older versions if a newer one arrives first")
	}
	return nil
}

// sweepBlocks is how many blocks one transaction of a sweep reads at most.
const sweepBlocks = 512

const (
	countBlocksSQL = `select pg_relation_size($1::text::regclass) / current_setting('block_size')::integer`
	// deleteBatchSQL deletes the first $5 expired rows between two tuple ids, and returns their number and the last id.
	// "is true" rules out the indexes, which would be read whole for each batch.
	deleteBatchSQL = `with batch as (
  select ctid from {schema}%[1]s t where ctid > $3::text::tid and ctid < $4::text::tid and (%[2]s) is true limit $5 %[3]s
), deleted as (
  delete from {schema}%[1]s where ctid = any(array(select ctid from batch))
)
select count(*), coalesce(max(ctid)::text, '') from batch`
)

// sweepTable deletes the table's rows from before the cutoff. It walks the table once, by block ranges.
func (c *Consumer) sweepTable(ctx context.Context, s sweeping, cutoff time.Time, batch int, report *SweepReport) error {
	if report.DryRun {
		return c.sweepTx(ctx, true, report, func(tx transaction) error {
			return tx.queryRow(ctx, c.sql.fill("select count(*) from {schema}"+s.table+" t where "+s.where), c.opt.Name, cutoff).Scan(s.count)
		})
	}
	var blocks int64
	if err := c.queryRow(ctx, "sweep consumer "+c.opt.Name, countBlocksSQL, []any{c.sql.fill("{schema}" + s.table)}, &blocks); err != nil {
		return err
	}
	lock := "for update skip locked"
	if s.table == "processed_events" {
		lock = "" // its rows are never updated, and locking them doubles the page accesses
	}
	sql := c.sql.fill(fmt.Sprintf(deleteBatchSQL, s.table, s.where, lock))
	after := "(0,0)"
	for block := int64(0); block < blocks; {
		var deleted int64
		end := fmt.Sprintf("(%d,0)", block+sweepBlocks)
		began := c.now()
		err := c.sweepTx(ctx, false, report, func(tx transaction) error {
			return tx.queryRow(ctx, sql, c.opt.Name, cutoff, after, end, batch).Scan(&deleted, &after)
		})
		if err != nil || report.Busy {
			return err
		}
		*s.count += deleted
		if deleted < int64(batch) {
			block += sweepBlocks
			after = end
		}
		// The consumers come first: rest as long as the batch took.
		if err := c.sleep(ctx, c.now().Sub(began)); err != nil {
			return err
		}
	}
	return nil
}

func (c *Consumer) sweepTx(ctx context.Context, dry bool, report *SweepReport, f func(transaction) error) error {
	return c.inTx(ctx, "sweep consumer "+c.opt.Name, func(tx transaction) error {
		if !dry {
			var got bool
			if err := tx.queryRow(ctx, sweepLock, "walpost.sweep."+c.opt.Schema+"."+c.opt.Name).Scan(&got); err != nil {
				return err
			}
			if !got {
				report.Busy = true
				return nil
			}
		}
		return f(tx)
	})
}
