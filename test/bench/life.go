package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// Cleanup is what an application notices of published rows that are deleted beside it.
type Cleanup struct {
	Rate    int     `json:"events_per_s"`
	Without *Stat   `json:"insert_p99_ms_without"`
	With    *Stat   `json:"insert_p99_ms_with"`
	Ratio   *Stat   `json:"insert_p99_ratio"` // of neighbouring rounds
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
	cleanupWarmUp = 2 * time.Second
	cleanupTime   = 7 * time.Second
)

// product runs a command of the relay's binary to its end.
func (r *rig) product(ctx context.Context, name string, args ...string) (*ended, error) {
	cmd := exec.CommandContext(ctx, r.walpost, append(args, "--dsn", r.pg.DSN(database), "--brokers", strings.Join(r.cluster.Addr(), ","),
		"--slot", name, "--publication", publication, "--topic", name)...)
	cmd.Dir = r.dir.Path
	var log strings.Builder
	e := &ended{}
	cmd.Stdout, cmd.Stderr = &e.out, &log
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	for { // a process that has ended has no memory to tell of
		peak, err := peakRSS(cmd.Process.Pid)
		if err != nil {
			break
		}
		e.peak = peak
		time.Sleep(10 * time.Millisecond)
	}
	if err := cmd.Wait(); err != nil {
		return nil, fmt.Errorf("walpost %s: %w\n%s%s", args[0], err, &e.out, log.String())
	}
	e.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return e, nil
}

// ended is what a command has printed and taken.
type ended struct {
	out  bytes.Buffer
	cpu  time.Duration
	peak float64 // bytes of memory
}

// begin makes an empty table, a slot and a topic.
func (r *rig) begin(ctx context.Context, name string) error {
	return errors.Join(
		r.exec(ctx, "alter table outbox_events disable trigger all", "truncate outbox_events", "truncate walpost.cleaned"),
		r.createSlot(ctx, name),
		r.offsets.create(ctx, topic.Spec{Name: name, Partitions: partitions}))
}

// cleanup measures the application's inserts with and without it, in turns. The rows are two
// hours old when they are written, so that they may go at once.
func (r *rig) cleanup(ctx context.Context, rounds int) (*Cleanup, error) {
	const name = "bench_cleanup"
	// The relay has a role of its own, as in production. An administrator's role also checks the table's owners before each deletion.
	if err := r.exec(ctx, append([]string{"create role " + name + " login replication", "grant select, delete on outbox_events to " + name}, checkpoint.Grants(name)...)...); err != nil {
		return nil, err
	}
	// The table is small, so the default thresholds would start a vacuum and an analyze each second, also without cleanup.
	if err := errors.Join(r.begin(ctx, name), r.exec(ctx,
		"alter system set autovacuum = on", "alter system set autovacuum_naptime = '1s'", "select pg_reload_conf()",
		"alter table outbox_events set (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 20000, "+
			"autovacuum_vacuum_insert_scale_factor = 0, autovacuum_vacuum_insert_threshold = 20000, autovacuum_analyze_threshold = 1000000)",
		"alter table outbox_events alter created_at set default now() - interval '2 hours'")); err != nil {
		return nil, err
	}
	retention := []string{"--retention-published", "1h", "--retention-time-column", "created_at"}
	result := &Cleanup{Rate: cleanupRate}
	p99 := map[bool][]float64{}
	written := 0
	for turn := range 2 * rounds {
		with := turn%4 == 0 || turn%4 == 3
		var more []string
		if with {
			more = append(retention, "--retention-interval", "1s")
		}
		w, err := r.startWalpostAt(ctx, r.pg.DSNAs(database, name, ""), r.cluster.Addr(), name, name, more...)
		if err != nil {
			return nil, err
		}
		defer w.close()
		warm, err := r.load(ctx, "WarmUp", cleanupWarmUp, cleanupRate)
		if err != nil {
			return nil, err
		}
		load, err := r.load(ctx, "Measured", cleanupTime, cleanupRate)
		if err != nil {
			return nil, err
		}
		slices.Sort(load.inserts)
		p99[with] = append(p99[with], percentile(load.inserts, 99))
		written += (len(warm.inserts) + len(load.inserts)) * rowsOf(cleanupRate)
		if _, err := r.offsets.await(ctx, name, int64(written), w.child, 10*time.Millisecond); err != nil {
			return nil, err
		}
		if with {
			text, err := w.get(ctx, "/metrics")
			if err != nil {
				return nil, err
			}
			deleted, err := parseMetric(string(text), "walpost_cleanup_deleted_rows_total")
			if err != nil {
				return nil, err
			}
			result.Deleted += int(deleted)
			if err := r.sql.QueryRow(ctx, "select pg_table_size('outbox_events') / 1e6").Scan(&result.LastMB); err != nil {
				return nil, err
			}
			if result.FirstMB == 0 {
				result.FirstMB = result.LastMB
			}
		}
		if err := w.stop(ctx); err != nil {
			return nil, err
		}
		r.say("cleanup %t: insert p99 %.2f ms", with, percentile(load.inserts, 99))
		// What is left is not the next round's.
		if _, err := r.product(ctx, name, append([]string{"cleanup"}, retention...)...); err != nil {
			return nil, err
		}
	}
	var ratios []float64
	for i := range p99[true] {
		ratios = append(ratios, p99[true][i]/p99[false][i])
	}
	result.Without, result.With, result.Ratio = stat(p99[false]), stat(p99[true]), stat(ratios)
	return result, r.dropSlots(ctx, name)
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
		r.say("verify: %d events in %.1f s, %.0f in a second of one core, %.0f MB", rows, took, rate, e.peak/1e6)
		seconds, rates, peaks = append(seconds, took), append(rates, rate), append(peaks, e.peak/1e6)
	}
	return &Verified{Events: rows, Seconds: stat(seconds).Median, Rate: stat(rates).Median, RSSMB: stat(peaks).Max}, r.dropSlots(ctx, name)
}

func (c *Cleanup) print(w io.Writer) error {
	if _, err := fmt.Fprintf(w, "\ncleanup beside an application that writes %s events/s\n", number(float64(c.Rate), 0)); err != nil {
		return err
	}
	t := table{}
	t.add("insert p99 ms without", "with", "ratio", "rows deleted", "table MB, first round", "last round")
	t.add(number(c.Without.Median, 2), number(c.With.Median, 2), number(c.Ratio.Median, 2), number(float64(c.Deleted), 0), number(c.FirstMB, 0), number(c.LastMB, 0))
	return t.print(w)
}

func (v *Verified) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "\nverify: %s events in %.1f s; %s of each side in a second of one core; peak RSS %.0f MB\n",
		number(float64(v.Events), 0), v.Seconds, number(v.Rate, 0), v.RSSMB)
	return err
}
