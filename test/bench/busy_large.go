package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

// The relays of the part "large", besides byTuned and byKafka, which runs with --streaming here.
const (
	byProtocol1 = "walpost, streaming off"
	byFallback  = "walpost, fallback"
)

// largeTrial is one relay beside one large transaction.
type largeTrial struct {
	relay string
	rows  int // of about 1 kB
}

func (t largeTrial) size() string { return fmt.Sprintf("%.2g GB", float64(t.rows)/1e6) }

// statements returns the transaction, which updates a table of tableRows as often as needed.
func (t largeTrial) statements(tableRows int) string {
	list := []string{"begin"}
	for left := t.rows; left > 0; left -= tableRows {
		list = append(list, fmt.Sprintf("update large set n = n where n <= %d", left))
	}
	if t.relay == byFallback { // all the streaming was in vain
		list = append(list, "savepoint s", `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), 'order', 'import', 'Imported', '{}', now())`)
	}
	return strings.Join(append(list, "commit"), ";")
}

// compareLarge runs one round of trials. Each relay has an update of its own, so that the walsenders do not compete.
func (b *busyBench) compareLarge(ctx context.Context, round int) error {
	rows := b.opt.big
	trials := []largeTrial{{byKafka, rows * 3 / 10}, {byKafka, rows}, {byProtocol1, rows}, {byFallback, rows}}
	if b.opt.debezium || b.opt.tuned {
		trials = append(trials, largeTrial{byTuned, rows})
	}
	for i, trial := range append(trials, largeTrial{byKafka, 3 * rows}) {
		name := fmt.Sprintf("busy_large_%d_%d", round, i)
		if err := errors.Join(b.exec(ctx, "vacuum large"), b.createSlot(ctx, name)); err != nil {
			return err
		}
		if err := errors.Join(b.runLargeTrial(ctx, trial, name), b.dropSlots(ctx, name)); err != nil {
			return fmt.Errorf("%s beside %s: %w", trial.relay, trial.size(), err)
		}
	}
	return nil
}

// runLargeTrial starts the trial's relay on the named slot, and measures it.
func (b *busyBench) runLargeTrial(ctx context.Context, trial largeTrial, name string) error {
	if trial.relay != byTuned {
		w, err := b.startRelay(ctx, name, fmt.Sprintf("--streaming=%v", trial.relay != byProtocol1))
		if err != nil {
			return err
		}
		defer w.close()
		return errors.Join(b.measureLarge(ctx, trial, &liveRelay{walpost: w, name: name}, w.PID()), w.finishProfile(ctx), w.stop(ctx))
	}
	config, err := b.connector(name, name, tuned())
	if err = errors.Join(err, b.offsets.create(ctx, timedTopic(name, partitions))); err != nil {
		return err
	}
	worker, err := b.startDebezium(ctx, name, "", config)
	if err != nil {
		return err
	}
	return errors.Join(b.measureLarge(ctx, trial, &liveRelay{name: name}, worker.PID()), worker.Close())
}

func (b *busyBench) measureLarge(ctx context.Context, trial largeTrial, live *liveRelay, pid int) error {
	if err := b.warmUp(ctx, live); err != nil {
		return err
	}
	before, err := b.readUsage(ctx, live.name)
	if err != nil {
		return err
	}
	if trial.relay == byFallback {
		live.written++
	}
	stopWatching := watchCPU(ctx, before.sender)
	err = errors.Join(b.writeBeside(ctx, live, live.name, trial.statements(b.opt.big)), b.awaitEvents(ctx, live))
	cpu := stopWatching()
	if err != nil {
		return err
	}
	after, err := b.readUsage(ctx, live.name)
	if err != nil {
		return err
	}
	if reconnected := after.sender != before.sender; reconnected != (trial.relay == byFallback) {
		return fmt.Errorf("only a fallback must reconnect, but the walsender was process %d and is %d", before.sender, after.sender)
	} else if reconnected {
		cpu += after.cpu[after.sender]
	}
	waits, err := b.waits(ctx, live.name, live.name)
	if err != nil {
		return err
	}
	slices.Sort(waits)
	v := values{
		colP50: percentile(waits, 50), colP99: percentile(waits, 99), colMax: percentile(waits, 100), colSenderSeconds: cpu,
		colSeconds: after.at.Sub(before.at).Seconds(), colAllWAL: (after.allWAL - before.allWAL) / 1e6, colSpill: (after.spill - before.spill) / 1e6,
	}
	err = v.addMemory(pid)
	b.large.add(trial.size(), trial.relay, v)
	b.say("beside %s: %s: worst wait %.0f ms, %.0f MB spilled", trial.size(), trial.relay, v[colMax], v[colSpill])
	return err
}

// watchCPU samples a process that may exit. stop returns the CPU seconds that it has used since the call.
func watchCPU(ctx context.Context, pid int) (stop func() float64) {
	ctx, cancel := context.WithCancel(ctx)
	used := make(chan float64, 1)
	first, err := cpuOf(pid)
	go func() {
		last := first
		for stopped := false; err == nil && !stopped; {
			stopped = retry.Wait(ctx, 50*time.Millisecond) != nil
			var now float64
			now, err = cpuOf(pid)
			last = max(last, now)
		}
		used <- last - first
	}()
	return func() float64 {
		cancel()
		return <-used
	}
}

// largeFloors compares streaming with protocol 1.
func (b *busyBench) largeFloors() []Floor {
	if !b.opt.wants(partLarge) {
		return nil
	}
	size := largeTrial{rows: b.opt.big}.size()
	wait := Floor{Name: "worst wait with streaming against without", Limit: 0.6, Goal: 0.2, Value: stat(b.large.ratios(size, byKafka, byProtocol1, colMax))}
	return []Floor{wait, {Name: "spill with streaming", Limit: 0, Unit: " MB", Value: b.large.stat(size, byKafka, colSpill)}}
}
