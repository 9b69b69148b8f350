package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// Cleanup is what an application notices of published rows that are deleted beside it.
type Cleanup struct {
	Rate    int     `json:"events_per_s"`
	Without *Stat   `json:"insert_p99_ms_without"`
	With    *Stat   `json:"insert_p99_ms_with"`
	Ratio   *Stat   `json:"insert_p99_ratio"`              // within each round
	Working *Stat   `json:"insert_p99_ratio_in_its_turns"` // the same, with the pauses left out of With
	Deleted int     `json:"deleted_rows"`
	FirstMB float64 `json:"table_mb_first_round"`
	LastMB  float64 `json:"table_mb_last_round"`
}

// Verified is what "walpost verify" needs.
type Verified struct {
	Events  int     `json:"events"`
	Seconds float64 `json:"seconds"`
	Rate    float64 `json:"events_per_cpu_second"` // of each side
	RSSMB   float64 `json:"peak_rss_mb"`
}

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

// cleanup measures the application's inserts with and without it. The rows are two hours old when they are written, so that they may go at once.
//
// The speed of a disk and of a shared processor changes every few seconds, by more than cleanup costs. So one load goes on, and cleanup
// runs and pauses in short turns. "With" are all inserts: cleanup deletes as many rows as are written meanwhile. "Without" are those of the
// pauses, in which no vacuum runs either.
func (r *rig) cleanup(ctx context.Context, rounds int) (*Cleanup, error) {
	const name = "bench_cleanup"
	// The relay has a role of its own, as in production. An administrator's role also checks the table's owners before each deletion.
	if err := r.exec(ctx, append([]string{"create role " + name + " login replication", "grant select, delete on outbox_events to " + name}, checkpoint.Grants(name)...)...); err != nil {
		return nil, err
	}
	// Cleanup would keep every row for the relays of earlier phases.
	if err := r.exec(ctx, "truncate walpost.checkpoint cascade"); err != nil {
		return nil, err
	}
	if err := errors.Join(r.begin(ctx, name), r.exec(ctx, "alter table outbox_events alter created_at set default now() - interval '2 hours'")); err != nil {
		return nil, err
	}
	w, err := r.startWalpostAt(ctx, r.pg.DSNAs(database, name, ""), r.cluster.Addr(), name, name,
		"--retention-published", "1h", "--retention-time-column", "created_at", "--retention-interval", "1s")
	if err != nil {
		return nil, err
	}
	defer w.close()
	result := &Cleanup{Rate: cleanupRate}
	var without, with, ratios, working []float64
	for round := range rounds + 1 { // the first one warms the servers up
		paused, running, err := r.loadInTurns(ctx)
		if err != nil {
			return nil, err
		}
		if err := r.sql.QueryRow(ctx, "select pg_table_size('outbox_events') / 1e6").Scan(&result.LastMB); err != nil {
			return nil, err
		}
		if round == 0 {
			result.FirstMB = result.LastMB
			continue
		}
		off, all, on := p99Of(paused), p99Of(slices.Concat(paused, running)), p99Of(running)
		without, with, ratios, working = append(without, off), append(with, all), append(ratios, all/off), append(working, on/off)
		r.say("insert p99 %.2f ms without cleanup, %.2f with it, %.2f in its turns alone", off, all, on)
	}
	text, err := w.get(ctx, "/metrics")
	if err != nil {
		return nil, err
	}
	deleted, err := parseMetric(string(text), "walpost_cleanup_deleted_rows_total")
	if err != nil {
		return nil, err
	}
	result.Deleted = int(deleted)
	if written := (rounds + 1) * int(cleanupTime.Seconds()) * cleanupRate; result.Deleted < written*9/10 {
		return nil, fmt.Errorf("cleanup has deleted only %d of %d rows", result.Deleted, written)
	}
	result.Without, result.With, result.Ratio, result.Working = stat(without), stat(with), stat(ratios), stat(working)
	if err := w.stop(ctx); err != nil {
		return nil, err
	}
	return result, r.dropSlots(ctx, name)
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

// verify compares so many rows with their records, and gives the medians of the rounds.
func (r *rig) verify(ctx context.Context, rows, rounds int) (*Verified, error) {
	const name = "bench_verify"
	if err := r.begin(ctx, name); err != nil {
		return nil, err
	}
	if _, err := r.fill(ctx, rows, rowsPerTx); err != nil {
		return nil, err
	}
	w, err := r.startWalpost(ctx, name, name)
	if err != nil {
		return nil, err
	}
	defer w.close()
	if _, err := r.offsets.await(ctx, name, int64(rows), w.child, 10*time.Millisecond); err != nil {
		return nil, err
	}
	if err := w.stop(ctx); err != nil {
		return nil, err
	}
	var seconds, rates, peaks []float64
	for range rounds {
		start := time.Now()
		e, err := r.product(ctx, name, "verify", "--settle", "0s", "-o", "json")
		if err != nil {
			return nil, err
		}
		took, rate := time.Since(start).Seconds(), float64(rows)/e.cpu.Seconds()
		var said struct{ Events int }
		if err := json.Unmarshal(e.out.Bytes(), &said); err != nil || said.Events != rows {
			return nil, fmt.Errorf("%d events are proven, want %d: %w", said.Events, rows, err)
		}
		r.say("verify: %d events in %.1f s, %.0f in a second of one core, %.0f MB", rows, took, rate, e.peak.resident/1e6)
		seconds, rates, peaks = append(seconds, took), append(rates, rate), append(peaks, e.peak.resident/1e6)
	}
	return &Verified{Events: rows, Seconds: stat(seconds).Median, Rate: stat(rates).Median, RSSMB: stat(peaks).Max}, r.dropSlots(ctx, name)
}

func (c *Cleanup) print(w io.Writer) error {
	if _, err := fmt.Fprintf(w, "\ncleanup beside an application that writes %s events/s\n", number(float64(c.Rate), 0)); err != nil {
		return err
	}
	t := table{}
	t.add("insert p99 ms without", "with", "ratio", "in its turns alone", "rows deleted", "table MB, first round", "last round")
	t.add(number(c.Without.Median, 2), number(c.With.Median, 2), number(c.Ratio.Median, 2), number(c.Working.Median, 2), number(float64(c.Deleted), 0), number(c.FirstMB, 0), number(c.LastMB, 0))
	return t.print(w)
}

func (v *Verified) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "\nverify: %s events in %.1f s; %s of each side in a second of one core; peak RSS %.0f MB\n",
		number(float64(v.Events), 0), v.Seconds, number(v.Rate, 0), v.RSSMB)
	return err
}
