package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

// The parts that only -busy has.
const (
	partIdle  = "idle"
	partLarge = "large"
)

var busyParts = []string{partIdle, phaseLatency, phaseBacklog, partLarge}

const (
	pgbenchRate = 1500 // transactions a second
	busyRate    = 25   // events a second, which make about 2% of the WAL
	relayRole   = "relay"
	catchUpCase = "pgbench and the large update"
	// settleTime covers the checkpoint writes that follow the last event.
	settleTime = 30 * time.Second
)

var (
	colSeconds       = col("seconds", "seconds", 2)
	colSenderSeconds = col("walsender_cpu_seconds", "walsender CPU s", 2)
	colFirst         = col("first_event_ms", "first event ms", 0)
	colMax           = col("max_ms", "max ms", 0)
)

// busyBench is a run of -busy.
type busyBench struct {
	*rig
	pgbench string

	latencies, costs, catchUps, large *Sheet
}

// liveRelay is a relay that follows the load. For Debezium, walpost is nil.
type liveRelay struct {
	*walpost
	name    string // of its slot and topic
	written int64  // events so far
}

func benchBusy(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	b := &busyBench{
		rig: r, pgbench: filepath.Join(filepath.Dir(r.receiver), "pgbench"),
		latencies: newSheet(fmt.Sprintf("commit to append, at %d events/s beside %s pgbench transactions/s", busyRate, number(pgbenchRate, 0)), colP50, colP99, colMax),
		costs: newSheet("cost to the primary; CPU in percent of one core",
			colSeconds, colAllWAL, colOutboxShare, colSenderCPU, colBackendCPU, colSpill, colStatements, colOwnWAL, colMemory, colAnonymous),
		catchUps: newSheet("catching up, process start included", colSeconds, colOfLimit, colFirst, colSenderSeconds, colSpill, colMemory, colAnonymous),
		large: newSheet(fmt.Sprintf("commit to append, at %d events/s beside one update of another table; streaming is on unless stated", busyRate),
			colSeconds, colAllWAL, colP50, colP99, colMax, colSenderSeconds, colSpill, colMemory, colAnonymous),
	}
	err := b.measure(ctx)
	sheets := []*Sheet{b.latencies, b.costs, b.catchUps, b.large}
	if err != nil {
		return sheets, nil, err
	}
	floors := append(b.largeFloors(), peakMemoryFloor(sheets))
	if r.opt.wants(phaseBacklog) {
		floors = append(floors, Floor{Name: "time to catch up against fastest reader", Goal: 1.1, GoalOnly: true, Value: b.catchUps.stat(catchUpCase, byKafka, colOfLimit)})
	}
	return sheets, floors, nil
}

func (b *busyBench) measure(ctx context.Context) error {
	if err := b.exec(ctx, "create extension pg_stat_statements", "create role "+relayRole+" login superuser"); err != nil {
		return err
	}
	if b.opt.wants(partIdle) {
		// One long window, because some of the relay's jobs run only twice a minute.
		err := b.withLiveRelay(ctx, "busy_idle", func(live *liveRelay) error {
			if err := retry.Wait(ctx, settleTime); err != nil {
				return err
			}
			return b.measureCost(ctx, "idle", live, func() error { return retry.Wait(ctx, 3*b.opt.latency) })
		})
		if err != nil {
			return err
		}
	}
	if err := b.createTables(ctx); err != nil {
		return err
	}
	for round := range b.opt.runs {
		if b.opt.wants(phaseLatency) || b.opt.wants(phaseBacklog) {
			if err := b.runRound(ctx, round); err != nil {
				return err
			}
		}
		if b.opt.wants(partLarge) {
			if err := b.compareLarge(ctx, round); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *busyBench) createTables(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, b.pgbench, "-i", "-q", "-s", "4", "-F", "90", b.pg.DSN(database)).CombinedOutput(); err != nil {
		return fmt.Errorf("pgbench -i: %w: %s", err, out)
	}
	if !b.opt.wants(phaseBacklog) && !b.opt.wants(partLarge) {
		return nil
	}
	// Updating a row writes about 1 kB of WAL.
	return b.exec(ctx, fmt.Sprintf("create table large as select g as n, repeat('x', 870) as filler from generate_series(1, %d) g", b.opt.big))
}

// runRound measures a relay under load, and then lets others catch up with the same WAL.
func (b *busyBench) runRound(ctx context.Context, round int) error {
	var events int64
	if err := b.createSlot(ctx, backlogSlot); err != nil {
		return err
	}
	err := b.withLiveRelay(ctx, fmt.Sprintf("busy_live_%d", round), func(live *liveRelay) error {
		load, err := b.start(b.pgbench, "-n", "-M", "prepared", "-c", "4", "-R", fmt.Sprint(pgbenchRate), "-T", "86400", b.pg.SocketDSN(database))
		if err != nil {
			return err
		}
		defer load.kill()
		if b.opt.wants(phaseLatency) {
			if err := b.measureCost(ctx, "pgbench, no events", live, func() error { return retry.Wait(ctx, b.opt.latency) }); err != nil {
				return err
			}
		}
		err = b.measureLatency(ctx, "pgbench", live, func(eventType string) error { return b.writeEvents(ctx, live, eventType, b.opt.latency, busyRate) })
		if err == nil && b.opt.wants(phaseBacklog) {
			err = b.measureLatency(ctx, catchUpCase, live, func(eventType string) error { return b.writeBeside(ctx, live, eventType, "update large set n = n") })
		}
		events = live.written
		return errors.Join(err, load.ended())
	})
	if err == nil && b.opt.wants(phaseBacklog) {
		err = b.measureCatchUp(ctx, round, int(events))
	}
	return errors.Join(err, b.dropSlots(ctx, backlogSlot))
}

func (b *busyBench) startRelay(ctx context.Context, name string, flags ...string) (*walpost, error) {
	if err := b.offsets.create(ctx, timedTopic(name, partitions)); err != nil {
		return nil, err
	}
	return b.startWalpostAt(ctx, b.pg.DSNAs(database, relayRole, ""), b.cluster.Addr(), name, name, flags...)
}

// withLiveRelay calls measure with a relay that has published events and stored its checkpoint.
func (b *busyBench) withLiveRelay(ctx context.Context, name string, measure func(*liveRelay) error) error {
	if err := b.createSlot(ctx, name); err != nil {
		return err
	}
	w, err := b.startRelay(ctx, name)
	if err != nil {
		return err
	}
	defer w.close()
	live := &liveRelay{walpost: w, name: name}
	if err := b.warmUp(ctx, live); err != nil {
		return err
	}
	return errors.Join(measure(live), w.finishProfile(ctx), w.stop(ctx), b.dropSlots(ctx, name))
}

func (b *busyBench) warmUp(ctx context.Context, live *liveRelay) error {
	return errors.Join(b.writeEvents(ctx, live, "WarmUp", 2*time.Second, farRate), b.awaitEvents(ctx, live), retry.Wait(ctx, 2*time.Second))
}

func (b *busyBench) writeEvents(ctx context.Context, live *liveRelay, eventType string, duration time.Duration, rate int) error {
	load, err := b.load(ctx, eventType, duration, rate)
	live.written += int64(len(load.inserts))
	return err
}

func (b *busyBench) awaitEvents(ctx context.Context, live *liveRelay) error {
	_, err := b.offsets.await(ctx, live.name, live.written, live.process(), 25*time.Millisecond)
	return err
}

// measureLatency measures the events that write commits, and the cost until they are published.
func (b *busyBench) measureLatency(ctx context.Context, name string, live *liveRelay, write func(eventType string) error) error {
	eventType := live.name + " " + name
	if err := b.measureCost(ctx, name, live, func() error { return errors.Join(write(eventType), b.awaitEvents(ctx, live)) }); err != nil {
		return err
	}
	waits, err := b.waits(ctx, live.name, eventType)
	slices.Sort(waits)
	b.latencies.add(name, byKafka, values{colP50: percentile(waits, 50), colP99: percentile(waits, 99), colMax: percentile(waits, 100)})
	return err
}

// writeBeside writes events during a large transaction, and for at least a second after its commit.
func (b *busyBench) writeBeside(ctx context.Context, live *liveRelay, eventType, transaction string) error {
	done := make(chan error, 1)
	go func() { done <- b.exec(ctx, transaction) }()
	for {
		committed := len(done) > 0
		if err := b.writeEvents(ctx, live, eventType, time.Second, busyRate); err != nil || committed {
			return errors.Join(err, <-done)
		}
	}
}

// measureCatchUp lets the readers and walpost read the round's WAL, which ends with an event.
func (b *busyBench) measureCatchUp(ctx context.Context, round, events int) error {
	if _, err := b.sql.Exec(ctx, insertSQL, 0, "Last", 1); err != nil {
		return err
	}
	j := job{slot: fmt.Sprintf("busy_catch_up_%d", round), rows: events + 1}
	if err := b.sql.QueryRow(ctx, "select pg_current_wal_lsn()").Scan(&j.end); err != nil {
		return err
	}
	seconds := map[string]float64{}
	fastest := math.Inf(1)
	for _, consumer := range turns(round, append(b.readers(), byKafka)) {
		if err := b.copyBacklogSlot(ctx, j.slot); err != nil {
			return err
		}
		j.consumer = consumer
		var d Drain
		var err error
		if consumer == byKafka {
			err = b.catchUp(ctx, j, &d)
		} else {
			d, err = b.drain(ctx, j)
		}
		if err != nil {
			return fmt.Errorf("catching up, %s: %w", consumer, err)
		}
		used, err := b.readUsage(ctx, j.slot)
		if err = errors.Join(err, b.dropSlots(ctx, j.slot)); err != nil {
			return err
		}
		seconds[consumer] = d.Last.Sub(d.Start).Seconds()
		if d.baseline() {
			fastest = min(fastest, seconds[consumer])
		}
		b.catchUps.add(catchUpCase, consumer, values{colSeconds: seconds[consumer], colFirst: d.firstMillis(), colSenderSeconds: d.WalSender, colSpill: used.spill / 1e6}.withMemory(d.Peak))
		b.say("catching up: %s: %.2f s", consumer, seconds[consumer])
	}
	b.catchUps.add(catchUpCase, byKafka, values{colOfLimit: seconds[byKafka] / fastest})
	return nil
}

// catchUp polls the broker less often than drainKafka, which would take CPU from the walsender.
func (b *busyBench) catchUp(ctx context.Context, j job, d *Drain) error {
	w, err := b.startRelay(ctx, j.slot)
	if err != nil {
		return err
	}
	defer w.close()
	sender := b.watchSender(ctx, j.slot)
	if d.First, err = b.offsets.await(ctx, j.slot, 1, w.child, 50*time.Millisecond); err == nil {
		d.Last, err = b.offsets.await(ctx, j.slot, int64(j.rows), w.child, 50*time.Millisecond)
	}
	d.Start, d.WalSender = w.start, sender.seconds()
	return errors.Join(err, w.usage(d), w.finishProfile(ctx), w.stop(ctx))
}
