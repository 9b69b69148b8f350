package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/internal/testkit/topic"
)

var (
	colOfPaused = rangedCol("against_paused", "× without")
	colTableMB  = rangedCol("table_mb", "table MB")
	colPerCore  = col("events_per_cpu_second", "events per CPU second", 0)
)

const (
	cleanupRounds = 3 // at least
	cleanupRate   = 5 * latencyRate
	cleanupTurn   = 3 * time.Second
	cleanupPause  = time.Second
	cleanupTime   = 30 * time.Second // of a round
)

// product runs a command of the relay's binary to its end, on one core. A process that moves between two cores takes more CPU.
func (r *rig) product(ctx context.Context, name string, args ...string) (*ended, error) {
	core, err := firstCore()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "taskset", slices.Concat([]string{"-c", core, r.walpost}, args, []string{"--dsn", r.pg.DSN(database),
		"--brokers", strings.Join(r.cluster.Addr(), ","), "--slot", name, "--publication", publication, "--topic", name})...)
	return r.measureCommand(cmd, args[0])
}

// measureCommand runs the named command of walpost to its end.
func (r *rig) measureCommand(cmd *exec.Cmd, name string) (*ended, error) {
	cmd.Dir = r.dir.Path
	var log strings.Builder
	e := &ended{}
	cmd.Stdout, cmd.Stderr = &e.out, &log
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	for { // a process that has ended has no memory to tell of
		peak, err := peakMemory(cmd.Process.Pid)
		if err != nil {
			break
		}
		e.peak = peak
		time.Sleep(10 * time.Millisecond)
	}
	if err := cmd.Wait(); err != nil {
		return nil, fmt.Errorf("walpost %s: %w\n%s%s", name, err, &e.out, log.String())
	}
	e.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return e, nil
}

// firstCore is the number of a core on which this process may run.
func firstCore() (string, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return "", err
	}
	found := regexp.MustCompile(`Cpus_allowed_list:\s*(\d+)`).FindSubmatch(status)
	if found == nil {
		return "", errors.New("/proc/self/status names no core")
	}
	return string(found[1]), nil
}

// ended is what a command has printed and taken.
type ended struct {
	out  bytes.Buffer
	cpu  time.Duration
	peak memory
}

// begin makes an empty table, a slot and a topic.
func (r *rig) begin(ctx context.Context, name string) error {
	return errors.Join(
		r.exec(ctx, "alter table outbox_events disable trigger all", "truncate outbox_events", "truncate walpost.cleaned"),
		r.createSlot(ctx, name),
		r.offsets.create(ctx, topic.Spec{Name: name, Partitions: partitions}))
}

// benchCleanup measures the application's inserts with and without it. The rows are two hours old when they are written, so that they may go at once.
//
// The speed of a disk and of a shared processor changes every few seconds, by more than cleanup costs. So one load goes on, and cleanup
// runs and pauses in short turns. "With" are all inserts: cleanup deletes as many rows as are written meanwhile. "Without" are those of the
// pauses, in which no vacuum runs either.
func benchCleanup(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	const name = "bench_cleanup"
	// The relay has a role of its own, as in production. An administrator's role also checks the table's owners before each deletion.
	if err := r.exec(ctx, append([]string{"create role " + name + " login replication", "grant select, delete on outbox_events to " + name}, checkpoint.Grants(name)...)...); err != nil {
		return nil, nil, err
	}
	if err := r.forgetRelays(ctx); err != nil { // cleanup would keep every row for them
		return nil, nil, err
	}
	if err := errors.Join(r.begin(ctx, name), r.exec(ctx, "alter table outbox_events alter created_at set default now() - interval '2 hours'")); err != nil {
		return nil, nil, err
	}
	w, err := r.startWalpostAt(ctx, r.pg.DSNAs(database, name, ""), r.cluster.Addr(), name, name,
		"--retention-published", "1h", "--retention-time-column", "created_at", "--retention-interval", "1s")
	if err != nil {
		return nil, nil, err
	}
	defer w.close()
	sheet := newSheet(fmt.Sprintf("cleanup beside %d inserted events/s", cleanupRate), colInsertP99, colOfPaused, colTableMB)
	rounds := max(r.opt.runs, cleanupRounds)
	var size float64
	for round := range rounds + 1 { // the first one warms the servers up
		paused, running, err := r.loadInTurns(ctx)
		if err != nil {
			return nil, nil, err
		}
		if err := r.sql.QueryRow(ctx, "select pg_table_size('outbox_events') / 1e6").Scan(&size); err != nil {
			return nil, nil, err
		}
		if round == 0 {
			continue
		}
		off, all, on := p99Of(paused), p99Of(slices.Concat(paused, running)), p99Of(running)
		sheet.add("", "without", values{colInsertP99: off})
		sheet.add("", "with", values{colInsertP99: all, colOfPaused: all / off, colTableMB: size})
		sheet.add("", "in its turns alone", values{colInsertP99: on, colOfPaused: on / off})
		r.say("insert p99 %.2f ms without cleanup, %.2f with it, %.2f in its turns alone", off, all, on)
	}
	text, err := w.get(ctx, "/metrics")
	if err != nil {
		return nil, nil, err
	}
	deleted, err := parseMetric(string(text), "walpost_cleanup_deleted_rows_total")
	if err != nil {
		return nil, nil, err
	}
	if written := (rounds + 1) * int(cleanupTime.Seconds()) * cleanupRate; int(deleted) < written*9/10 {
		return nil, nil, fmt.Errorf("cleanup has deleted only %d of %d rows", int(deleted), written)
	}
	return []*Sheet{sheet}, []Floor{{Name: "insert p99 with cleanup against without", Limit: 1.7, Goal: 1.25, Value: sheet.stat("", "with", colOfPaused)}}, w.stop(ctx)
}

func p99Of(values []float64) float64 { return percentile(slices.Sorted(slices.Values(values)), 99) }

// loadInTurns gives the times of the inserts that began while cleanup was paused, and those of all others.
func (r *rig) loadInTurns(ctx context.Context) (paused, running []float64, err error) {
	var load loaded
	var pauses []pause
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		load, err = r.load(ctx, "Measured", cleanupTime, cleanupRate)
		return err
	})
	group.Go(func() (err error) {
		pauses, err = r.pauseInTurns(ctx)
		return err
	})
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	for i, at := range load.begun {
		if slices.ContainsFunc(pauses, func(p pause) bool { return at.After(p.from) && at.Before(p.to) }) {
			paused = append(paused, load.inserts[i])
		} else {
			running = append(running, load.inserts[i])
		}
	}
	return paused, running, nil
}

type pause struct{ from, to time.Time }

// pauseInTurns pauses cleanup as "walpost verify" does. Before each pause it vacuums the table at the pace of autovacuum.
func (r *rig) pauseInTurns(ctx context.Context) (pauses []pause, err error) {
	conn, err := pgx.Connect(ctx, r.pg.DSN(database))
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	run := func(sql string) error {
		_, err := conn.Exec(ctx, sql)
		return err
	}
	err = run("set vacuum_cost_delay = '2ms'")
	for end := time.Now().Add(cleanupTime - cleanupTurn - cleanupPause); err == nil && time.Now().Before(end); {
		if err := errors.Join(retry.Wait(ctx, cleanupTurn), run("vacuum outbox_events, walpost.cleaned, walpost.checkpoint"), retention.Pause(ctx, conn)); err != nil {
			return nil, err
		}
		from := time.Now()
		err = retry.Wait(ctx, cleanupPause)
		pauses = append(pauses, pause{from, time.Now()})
		err = errors.Join(err, run("select pg_advisory_unlock_all()"))
	}
	return pauses, err
}

// benchVerify measures how fast "walpost verify" compares rows with their records.
func benchVerify(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	const name = "bench_verify"
	rows := r.opt.events
	if err := r.begin(ctx, name); err != nil {
		return nil, nil, err
	}
	if _, err := r.fill(ctx, rows, rowsPerTx); err != nil {
		return nil, nil, err
	}
	w, err := r.startWalpost(ctx, name, name)
	if err != nil {
		return nil, nil, err
	}
	defer w.close()
	if _, err := r.offsets.await(ctx, name, int64(rows), w.child, 10*time.Millisecond); err != nil {
		return nil, nil, err
	}
	if err := w.stop(ctx); err != nil {
		return nil, nil, err
	}
	sheet := newSheet(number(float64(rows), 0)+" events on each side", colSeconds, colPerCore, colMemory)
	for range r.opt.runs {
		start := time.Now()
		e, err := r.product(ctx, name, "verify", "--settle", "0s", "-o", "json")
		if err != nil {
			return nil, nil, err
		}
		took, rate := time.Since(start).Seconds(), float64(rows)/e.cpu.Seconds()
		var said struct{ Events int }
		if err := json.Unmarshal(e.out.Bytes(), &said); err != nil || said.Events != rows {
			return nil, nil, fmt.Errorf("%d events are proven, want %d: %w", said.Events, rows, err)
		}
		sheet.add("", phaseVerify, values{colSeconds: took, colPerCore: rate}.withMemory(e.peak))
	}
	return []*Sheet{sheet}, []Floor{
		{Name: "events of each side that verify compares in a second of one core", Least: true, Goal: 100_000, GoalOnly: true, Value: sheet.stat("", phaseVerify, colPerCore)},
		{Name: "peak RSS of verify", Limit: 150, Unit: " MB", Value: highest(sheet.stat("", phaseVerify, colMemory))},
	}, nil
}
