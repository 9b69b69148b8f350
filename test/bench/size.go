package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The parts of -size.
const (
	partJobs     = "jobs"
	partSteady   = "steady"
	partLocate   = "locate"
	partRestart  = "restart"
	partSnapshot = "snapshot"
	partMarks    = "marks"
)

var (
	// backlogParts share one backlog. Marks come last, because they update its rows.
	backlogParts = []string{partRestart, partSnapshot, phasePoll, partMarks}
	sizeParts    = append([]string{partJobs, partSteady, partLocate}, backlogParts...)

	colTables     = col("heap_blocks_per_table", "heap blocks / table", 3)
	colJobSeconds = col("seconds", "seconds", 1)
)

// The limits of jobs that must not scan the table, or only once: the largest values that round to 0.00 and 1.0.
const (
	noScan  = 0.005
	oneScan = 1.05
)

// sizeJob is work that concerns at most 100 rows of a large outbox.
type sizeJob struct {
	name    string
	limit   float64 // heap blocks of one run, as a multiple of the table
	runs    int     // zero means one
	prepare step    // not measured; may be nil
	run     step
}

// benchSize measures what walpost's jobs and backlogs cost at several sizes, and what cleanup costs in a steady state.
func benchSize(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	err := r.exec(ctx, "create role "+sizeRole+" login replication", "create table outbox_template (like outbox_events including defaults including identity)",
		"set track_counts = off", // only walpost's reads count
		"set maintenance_work_mem = '512MB'")
	if err != nil {
		return nil, nil, err
	}
	report := &Result{}
	if r.opt.wants(partJobs) {
		var peaks []float64
		for _, rows := range r.opt.sizes {
			peak, err := r.measureJobs(ctx, rows, report)
			if err != nil {
				return report.Sheets, report.Floors, fmt.Errorf("%d rows: %w", rows, err)
			}
			peaks = append(peaks, peak)
		}
		if len(peaks) > 1 {
			report.Floors = append(report.Floors, Floor{Name: "peak RSS against the smallest table's", Limit: 1.2, Value: once(slices.Max(peaks[1:]) / peaks[0])})
		}
	}
	if r.opt.wants(partSteady) {
		if err := r.measureSteadyState(ctx, report); err != nil {
			return report.Sheets, report.Floors, fmt.Errorf("steady state: %w", err)
		}
	}
	if r.opt.wants(partLocate) {
		if err := r.measureLocate(ctx, slices.Max(r.opt.backlogs), report); err != nil {
			return report.Sheets, report.Floors, fmt.Errorf("locate: %w", err)
		}
	}
	if slices.ContainsFunc(backlogParts, r.opt.wants) {
		if err := r.measureLargeBacklogs(ctx, report); err != nil {
			return nil, nil, err
		}
	}
	return report.Sheets, report.Floors, nil
}

// jobs lists the jobs in the order in which they build on each other.
func (o *largeOutbox) jobs() []sizeJob {
	replay := func(events int, selection ...string) step {
		return inOrder(o.command(append([]string{"replay"}, selection...)...), o.expectRecords(events))
	}
	loseSlot := inOrder(o.dropSlot, o.write(40))
	return []sizeJob{
		{name: "init", limit: noScan, run: o.install()},
		{name: "check", limit: noScan, run: o.command("check")},
		{name: "first start", limit: noScan, run: inOrder(o.startRelay(), o.publish(99))},
		{name: "clean start", limit: noScan, run: inOrder(o.startRelay(), o.publish(1), o.awaitCheckpoint)},
		{name: "status", limit: noScan, prepare: o.startRelay(), run: o.command("status")},
		{name: "verify --from 1h", limit: noScan, prepare: o.startRelay(), run: o.command("verify", "--from", "1h", "--settle", "0s")},
		{name: "replay --from 1h", limit: 0.1, prepare: o.startRelay(), run: replay(100, "--from", "1h")},
		{name: "replay --aggregate", limit: 1.2, prepare: o.startRelay(), run: replay(eventsPerAggregate, "--aggregate", "order/77")},
		{
			name: "start after a kill", limit: oneScan,
			prepare: inOrder(o.startRelay(), o.publish(10), o.killRelay),
			run:     inOrder(o.startRelay(), o.publish(1), o.awaitCheckpoint, o.awaitSQL("select advanced is null from walpost.checkpoint")),
		},
		{
			name: "cleanup, nothing to delete", limit: 0.02, runs: 5,
			prepare: o.startCleanup(96 * time.Hour),
			run:     inOrder(o.publish(1), o.awaitCleanup),
		},
		{name: "recover --offline", limit: 2.5, prepare: loseSlot, run: inOrder(o.command("recover", "--offline"), o.expectRecords(40))},
		{
			name: "backfill alone", limit: 1.2,
			prepare: inOrder(loseSlot, o.requestBackfill),
			run:     inOrder(o.startRelay(), o.expectRecords(40), o.awaitSQL("select bool_and(closed_at is not null) from walpost.gap")),
		},
	}
}

// measureJobs adds the sheet and the floors of one size to the report. It returns the highest memory use of any job.
func (r *rig) measureJobs(ctx context.Context, rows int, report *Result) (peak float64, err error) {
	o := &largeOutbox{rig: r, name: fmt.Sprintf("bench_size_%d", rows), noteBytes: 300}
	defer o.closeRelay()
	if err := o.create(ctx, o.loadRows(rows, time.Now().Add(-72*time.Hour), 70*time.Hour)); err != nil {
		return 0, err
	}
	loaded, err := o.readCounters(ctx)
	if err != nil {
		return 0, err
	}
	size := number(float64(rows), 0) + " rows"
	sheet := newSheet(fmt.Sprintf("an outbox of %s, %s heap blocks", size, number(loaded.size, 0)), colTables, colJobSeconds, colMemory, colAnonymous)
	r.say("loaded %s", sheet.Title)
	for _, j := range o.jobs() {
		v, err := o.measureJob(ctx, j)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", j.name, err)
		}
		r.say("%s, %s: %.3f of the table, %.1f MB", size, j.name, v[colTables], v[colMemory])
		sheet.add(size, j.name, v)
		report.Floors = append(report.Floors, Floor{Name: size + ", " + j.name, Limit: j.limit, Unit: " tables", Value: once(v[colTables])})
		peak = max(peak, v[colMemory])
	}
	report.Sheets = append(report.Sheets, sheet)
	return peak, o.dropSlot(ctx)
}

// measureJob runs a job and stops the relay. The seconds include the job's waits, such as the interval between cleanups.
func (o *largeOutbox) measureJob(ctx context.Context, j sizeJob) (values, error) {
	o.peak = memory{}
	if j.prepare != nil {
		if err := j.prepare(ctx); err != nil {
			return nil, err
		}
	}
	before, err := o.readCounters(ctx)
	if err != nil {
		return nil, err
	}
	runs, start := max(j.runs, 1), time.Now()
	for range runs {
		if err := j.run(ctx); err != nil {
			return nil, err
		}
	}
	seconds := time.Since(start).Seconds()
	stopErr := o.stopRelay(ctx)
	after, err := o.readCounters(ctx)
	return values{
		colTables: (after.blocks - before.blocks) / after.size / float64(runs), colJobSeconds: seconds / float64(runs),
	}.withMemory(o.peak), errors.Join(stopErr, err)
}
