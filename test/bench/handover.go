package main

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit"
)

const (
	handoverRate = 200 // events a second
	// handoverWindow is how long events are written around an interruption.
	handoverWindow = 2500 * time.Millisecond

	caseTerm    = "SIGTERM"
	caseKill    = "SIGKILL"
	caseRestart = "task restart"
)

var (
	colPause        = rangedCol("pause_s", "longest wait s")
	colPauseOfOther = rangedCol("pause_against_other_build", "× other build")
	colDuplicates   = col("duplicates", "duplicates", 0)
)

// benchHandover measures the longest wait of an event when a standby replaces the active relay, and when Debezium's task restarts.
func benchHandover(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	sheet := newSheet(fmt.Sprintf("handover at %d events/s; %d rounds", handoverRate, r.opt.pairedRuns), colPause, colPauseOfOther, colDuplicates)
	signals := map[string]syscall.Signal{caseTerm: syscall.SIGTERM, caseKill: syscall.SIGKILL}
	for round := range r.opt.pairedRuns {
		for _, name := range []string{caseTerm, caseKill} {
			for _, build := range turns(round, r.builds()) {
				measured, err := r.replaceRelay(ctx, build, signals[name], interruptionDelay(round, r.opt.pairedRuns))
				if err != nil {
					return []*Sheet{sheet}, nil, fmt.Errorf("%s, %s: %w", name, build, err)
				}
				r.say("round %d: %s, %s: %.2f s", round+1, name, build, measured[colPause])
				sheet.add(name, build, measured)
			}
		}
	}
	if err := r.restartTasks(ctx, r.opt.pairedRuns, sheet); err != nil {
		return []*Sheet{sheet}, nil, fmt.Errorf("%s: %w", caseRestart, err)
	}
	return []*Sheet{sheet}, handoverFloors(sheet), nil
}

// handoverFloors judges the waits against those of the other build in the same rounds.
func handoverFloors(sheet *Sheet) (floors []Floor) {
	var duplicates float64
	for _, c := range []struct {
		name string
		goal float64
	}{{caseTerm, 0.5}, {caseKill, 1.5}} {
		name := "longest wait after " + c.name
		floors = append(floors, Floor{Name: name, Goal: c.goal, GoalOnly: true, Unit: " s", Value: sheet.stat(c.name, byKafka, colPause)})
		if sheet.row(c.name, byOther) != nil {
			floors = append(floors, Floor{Name: name + " against the other build", Limit: 1.5, Goal: 1, Value: sheet.relate(c.name, byKafka, byOther, colPause, colPauseOfOther)})
		}
		duplicates += sheet.stat(c.name, byKafka, colDuplicates).Max
	}
	return append(floors, Floor{Name: "duplicates in a handover", Limit: 0, Value: once(duplicates)})
}

// interruptionDelay spreads the rounds' interruptions over a second, so that they meet a relay's timers at different points.
func interruptionDelay(round, rounds int) time.Duration {
	return time.Second/2 + time.Second*time.Duration(round)/time.Duration(rounds)
}

// replaceRelay starts two relays on a new slot, and signals the active one under load.
func (r *rig) replaceRelay(ctx context.Context, build string, signal syscall.Signal, delay time.Duration) (values, error) {
	name, err := r.createHandoverSlot(ctx)
	if err != nil {
		return nil, err
	}
	start := func() (*walpost, error) {
		if build == byOther {
			return r.otherBuild().startWalpost(ctx, name, name)
		}
		return r.startWalpost(ctx, name, name)
	}
	active, err := start()
	if err != nil {
		return nil, err
	}
	defer active.close()
	if _, err := r.measurePause(ctx, name, time.Second/2, inOrder()); err != nil {
		return nil, err
	}
	standby, err := start()
	if err != nil {
		return nil, err
	}
	defer standby.close()
	if err := standby.awaitStandby(ctx); err != nil {
		return nil, err
	}
	interrupt := func(context.Context) error { return syscall.Kill(active.PID(), signal) }
	measured, err := r.measurePause(ctx, name, handoverWindow, inOrder(waitFor(delay), interrupt))
	if err != nil {
		return nil, err
	}
	if err := standby.stop(ctx); err != nil {
		return nil, err
	}
	return measured, r.dropSlots(ctx, name)
}

// restartTasks restarts the task of one connector in each round. Its worker keeps running, which is Debezium's best case.
func (r *rig) restartTasks(ctx context.Context, rounds int, sheet *Sheet) error {
	name, err := r.createHandoverSlot(ctx)
	if err != nil {
		return err
	}
	config, err := r.connector(name, name, tuned())
	if err != nil {
		return err
	}
	worker, err := r.startDebezium(ctx, name, "", config)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, worker.Close)
	if _, err := r.measurePause(ctx, name, handoverWindow, inOrder()); err != nil {
		return fmt.Errorf("%w\n%s", err, worker.LogTail())
	}
	restart := func(ctx context.Context) error { return worker.RestartTask(ctx, name) }
	for round := range rounds {
		measured, err := r.measurePause(ctx, name, handoverWindow, inOrder(waitFor(interruptionDelay(round, rounds)), restart))
		if err != nil {
			return fmt.Errorf("%w\n%s", err, worker.LogTail())
		}
		r.say("round %d: %s: %.2f s", round+1, caseRestart, measured[colPause])
		sheet.add(caseRestart, byTuned, measured)
	}
	return nil
}

// createHandoverSlot creates a slot and a topic with the same new name.
func (r *rig) createHandoverSlot(ctx context.Context) (string, error) {
	name := fmt.Sprintf("bench_handover_%d", r.runs)
	if err := r.offsets.create(ctx, timedTopic(name, partitions)); err != nil {
		return "", err
	}
	return name, r.createSlot(ctx, name)
}

// measurePause writes events while the interruption runs, and waits until the topic has them all.
func (r *rig) measurePause(ctx context.Context, topicName string, window time.Duration, interruption step) (values, error) {
	r.runs++
	eventType := fmt.Sprintf("Handover%d", r.runs)
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return interruption(running) })
	group.Go(func() error {
		_, err := r.load(running, eventType, window, handoverRate)
		return err
	})
	if err := group.Wait(); err != nil {
		return nil, err
	}
	var found arrivals
	err := testkit.AwaitFor(ctx, patience, time.Second/2, "the events", func() (done bool, err error) {
		found, err = r.readArrivals(ctx, topicName, eventType)
		return found.missing == 0, err
	})
	if err != nil {
		return nil, err
	}
	return values{colPause: slices.Max(found.waits) / 1000, colDuplicates: float64(found.duplicates)}, nil
}

func waitFor(delay time.Duration) step {
	return func(ctx context.Context) error { return retry.Wait(ctx, delay) }
}
