package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	// historyRows are published and analyzed before the backlog, so the statistics show no waiting row.
	historyRows = 10_000
	// maxGrowth limits the cost of an event in a larger backlog, as a multiple of that in the smallest.
	maxGrowth = 1.5
	// noMoreBlocks is the largest ratio that rounds to 1.00. One build's blocks vary by about 0.2% between rounds.
	noMoreBlocks = 1.005
	// chartMemoryMiB is the memory limit of the Helm chart.
	chartMemoryMiB = 128
)

var (
	colEventMicros = col("us_per_event", "µs/event", 1)
	colEventBlocks = col("blocks_per_event", "blocks/event", 3)
	colScanBlocks  = column{key: "blocks_per_event_of_one_scan"}
	colTemporary   = col("temporary_files_mb", "temporary MB", 0)
	colMissing     = col("missing", "missing", 0)
	colDoubled     = col("doubled", "doubled", 0)
	colRateRatio   = column{"rate_against_other_build", "rate", 3, true}
	colBlocksRatio = column{"blocks_against_other_build", "blocks", 4, true}
)

// createNumbered creates a narrow outbox, and a procedure that writes events whose payload is their number.
const createNumbered = `
create table outbox_events (
  seq bigint generated always as identity primary key, event_id uuid not null default gen_random_uuid(),
  aggregate_type text not null default 'order', aggregate_id text not null, event_type text not null default 'Placed',
  payload text not null, occurred_at timestamptz not null default now(), published_at timestamptz);
create index on outbox_events (seq) where published_at is null;
create or replace procedure write_numbered(first int, total int, per_tx int) language plpgsql as $$
begin
  for i in first .. first + total - 1 by per_tx loop
    insert into outbox_events (aggregate_id, payload) select n % 10000, n from generate_series(i, i + per_tx - 1) n;
    commit;
  end loop;
end $$`

// backlogJob is one way to publish the backlog that all of them share. Each has its own slot or cursor, and topic.
type backlogJob struct {
	*largeOutbox
	part    string
	prepare step // runs before the backlog is written
	run     step // publishes the backlog
}

// newBacklogJob returns the job of one of backlogParts. The trial's number makes its name unique.
func (r *rig) newBacklogJob(part string, events, trial int) backlogJob {
	o := &largeOutbox{rig: r, name: fmt.Sprintf("bench_%s_%d_%d", part, events, trial), rows: historyRows + events}
	settle := o.command("drain")
	interrupt := inOrder()
	switch part {
	case partRestart:
		interrupt = o.interruptRelay
	case partSnapshot:
		o.flags = []string{"--snapshot", "initial"}
		interrupt = inOrder(o.install(), o.interruptRelay)
	case phasePoll:
		o.flags = []string{"--source", "poll"}
	case partMarks:
		o.flags = []string{"--source", "poll", "--mark-column", "published_at"}
		settle = o.awaitSQL("select not exists (select from outbox_events where published_at is null)")
	}
	publish := func(rows int) step { return inOrder(o.launchRelay(), o.awaitOffsets(rows), settle) }
	return backlogJob{o, part, inOrder(publish(historyRows), o.stopRelay), inOrder(interrupt, publish(o.rows))}
}

// backlogSheets collects the rounds of the backlogParts.
type backlogSheets struct {
	own, other, ratios *Sheet
}

func newBacklogSheets() backlogSheets {
	columns := []column{colJobSeconds, colEventMicros, colEventBlocks, colTemporary, colMissing, colDoubled, colMemory, colAnonymous}
	return backlogSheets{
		own:    newSheet("a large backlog, starts included", columns...),
		other:  newSheet("the same with the other build", columns...),
		ratios: newSheet("this build against the other, round by round", colRateRatio, colBlocksRatio),
	}
}

// add records one round of a part. Without -other, other is nil.
func (s backlogSheets) add(size, part string, own, other values) {
	s.own.add(size, part, own)
	if other == nil {
		return
	}
	s.other.add(size, part, other)
	s.ratios.add(size, part, values{
		colRateRatio:   other[colEventMicros] / own[colEventMicros],
		colBlocksRatio: own[colEventBlocks] / other[colEventBlocks],
	})
}

// floors returns this build's own goals, followed by those against the other build.
func (s backlogSheets) floors() []Floor {
	floors := backlogFloors(s.own)
	for _, row := range s.ratios.Rows {
		name := row.Case + ", " + row.Consumer + ": "
		floors = append(floors,
			Floor{Name: name + "rate against the other build", Least: true, Limit: 0.9, Goal: 1, Value: row.Values[colRateRatio.key]},
			Floor{Name: name + "blocks against the other build", Limit: noMoreBlocks, Value: row.Values[colBlocksRatio.key]})
	}
	return floors
}

// measureLargeBacklogs adds the sheets and the floors of the selected backlogParts to the report.
func (r *rig) measureLargeBacklogs(ctx context.Context, report *Result) error {
	parts := slices.DeleteFunc(slices.Clone(backlogParts), func(part string) bool { return !r.opt.wants(part) })
	sheets := newBacklogSheets()
	report.Sheets = append(report.Sheets, sheets.own, sheets.other, sheets.ratios)
	trial := 0
	for _, events := range r.opt.backlogs {
		size := number(float64(events), 0) + " events"
		for round := range r.opt.runs {
			measured := map[string]map[string]values{}
			for _, build := range turns(round, r.builds()) {
				trial++
				r.say("%s, round %d: %s", size, round+1, build)
				byPart, err := r.publishBacklog(ctx, build, parts, events, trial)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", size, build, err)
				}
				measured[build] = byPart
			}
			for _, part := range parts {
				sheets.add(size, part, measured[byKafka][part], measured[byOther][part])
			}
		}
	}
	report.Floors = append(report.Floors, sheets.floors()...)
	return nil
}

// publishBacklog writes a new backlog, and returns one build's values for each part. Builds cannot share a backlog,
// because marks update its rows and the first reader sets their hint bits.
func (r *rig) publishBacklog(ctx context.Context, build string, parts []string, events, trial int) (map[string]values, error) {
	if err := r.installBuilds(); err != nil {
		return nil, err
	}
	publisher := r
	if build == byOther {
		publisher = r.otherBuild()
		defer func() { r.runs = publisher.runs }() // keeps the names of logs unique
	}
	var jobs []backlogJob
	for _, part := range parts {
		j := publisher.newBacklogJob(part, events, trial)
		defer j.closeRelay()
		jobs = append(jobs, j)
	}
	if err := r.writeSharedBacklog(ctx, jobs, events); err != nil {
		return nil, err
	}
	byPart := map[string]values{}
	for _, j := range jobs {
		v, err := j.measure(ctx, float64(events))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", j.part, err)
		}
		r.say("%s: %.1f µs and %.5f blocks per event, %.1f MB, %.0f missing, %.0f doubled",
			j.part, v[colEventMicros], v[colEventBlocks], v[colMemory], v[colMissing], v[colDoubled])
		byPart[j.part] = v
	}
	return byPart, nil
}

// writeSharedBacklog replaces the outbox, lets the jobs publish its history, and then writes the backlog.
func (r *rig) writeSharedBacklog(ctx context.Context, jobs []backlogJob, events int) error {
	write := func(first, rows int) step {
		return r.execute(fmt.Sprintf("call write_numbered(%d, %d, %d)", first, rows, rowsPerTx))
	}
	var install, prepare []step
	for _, j := range jobs {
		if err := r.offsets.create(ctx, topic.Spec{Name: j.name, Partitions: partitions}); err != nil {
			return err
		}
		if j.part != partSnapshot { // a snapshot is installed on the filled table
			install = append(install, j.install())
			prepare = append(prepare, j.prepare)
		}
	}
	return inOrder(r.dropOutbox, r.execute(createNumbered), inOrder(install...), write(0, historyRows), inOrder(prepare...),
		r.execute("vacuum analyze outbox_events"), write(historyRows, events))(ctx)
}

// measure runs the job, checks its topic, and deletes the topic and the slot.
func (j backlogJob) measure(ctx context.Context, events float64) (values, error) {
	before, err := j.readCounters(ctx)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	if err := j.run(ctx); err != nil {
		return nil, err
	}
	seconds := time.Since(start).Seconds()
	if err := j.stopRelay(ctx); err != nil {
		return nil, err
	}
	after, err := j.readCounters(ctx)
	if err != nil {
		return nil, err
	}
	copies := make(eventCopies, j.rows)
	if err := topic.Scan(ctx, j.cluster.Addr(), j.name, copies.add); err != nil {
		return nil, err
	}
	missing, doubled := copies.faults()
	return values{
		colJobSeconds:  seconds,
		colEventMicros: seconds * 1e6 / events,
		colEventBlocks: (after.blocks + after.indexBlocks - before.blocks - before.indexBlocks) / events,
		colScanBlocks:  before.size / events,
		colTemporary:   (after.temporary - before.temporary) / 1e6,
		colMissing:     float64(missing),
		colDoubled:     float64(doubled),
	}.withMemory(j.peak), errors.Join(j.dropSlot(ctx), topic.Delete(ctx, j.cluster.Addr(), j.name))
}

// interruptRelay starts a relay and kills it after three quarters of the rows. Of three million, that is more
// than a deduplication scan remembers.
func (o *largeOutbox) interruptRelay(ctx context.Context) error {
	if err := inOrder(o.launchRelay(), o.awaitOffsets(o.rows*3/4), o.recordPeak, o.killRelay)(ctx); err != nil {
		return err
	}
	offsets, err := o.offsets.count(ctx, o.name)
	if offsets >= int64(o.rows) {
		return errors.New("the relay finished before it was killed: raise -backlogs")
	}
	return err
}

// awaitOffsets waits until the topic has that many offsets.
func (o *largeOutbox) awaitOffsets(want int) step {
	return func(ctx context.Context) error {
		return testkit.AwaitFor(ctx, sizePatience, 25*time.Millisecond, fmt.Sprint(want, " records"), func() (bool, error) {
			offsets, err := o.offsets.count(ctx, o.name)
			return offsets >= int64(want), errors.Join(err, o.relay.ended())
		})
	}
}

// eventCopies counts the records of each event, by its number.
type eventCopies []int32

func (c eventCopies) add(r topic.Record) error {
	n, err := strconv.Atoi(string(r.Value))
	if err != nil || n < 0 || n >= len(c) {
		return fmt.Errorf("unexpected record %q", r.Value)
	}
	c[n]++
	return nil
}

// faults returns the events without a record, and the surplus records.
func (c eventCopies) faults() (missing, doubled int) {
	for _, records := range c {
		if records == 0 {
			missing++
		} else {
			doubled += int(records) - 1
		}
	}
	return missing, doubled
}

// backlogFloors checks each row of the sheet, and compares it with the same job on the first, smallest backlog.
func backlogFloors(sheet *Sheet) (floors []Floor) {
	for _, row := range sheet.Rows {
		name := row.Case + ", " + row.Consumer + ": "
		own := func(c column) float64 { return row.Values[c.key].Median }
		worst := func(c column) float64 { return row.Values[c.key].Max }
		floors = append(floors,
			Floor{Name: name + "missing or doubled", Limit: 0, Value: once(worst(colMissing) + worst(colDoubled))},
			Floor{Name: name + "peak RSS", Limit: chartMemoryMiB, Unit: " MiB", Value: once(own(colMemory) * 1e6 / (1 << 20))})
		if row.Case == sheet.Rows[0].Case {
			continue
		}
		smallest := func(c column) float64 { return sheet.stat(sheet.Rows[0].Case, row.Consumer, c).Median }
		// A slot's relay reads no block, except for one background scan after a kill, which a short job can outrun.
		blocks := max(smallest(colEventBlocks), smallest(colScanBlocks))
		floors = append(floors,
			Floor{Name: name + "growth of blocks per event", Limit: maxGrowth, Value: once(own(colEventBlocks) / blocks)},
			Floor{Name: name + "growth of time per event", Limit: 2 * maxGrowth, Goal: maxGrowth, Value: once(own(colEventMicros) / smallest(colEventMicros))})
	}
	return floors
}
