package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	sizeRole     = "bench_size"
	sizePatience = 15 * time.Minute
	// sizeInterval is the retention.interval. A session reports its statistics at most once a second, so each
	// cleanup's reads are counted by the start of the next.
	sizeInterval = 3 * time.Second
)

// step is one action of a sizeJob.
type step func(context.Context) error

func inOrder(steps ...step) step {
	return func(ctx context.Context) error {
		for _, s := range steps {
			if err := s(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func (r *rig) execute(statements ...string) step {
	return func(ctx context.Context) error { return r.exec(ctx, statements...) }
}

func (o *largeOutbox) database() string { return cmp.Or(o.db, database) }

// environment configures a command with the relay's role and settings.
func (o *largeOutbox) environment() []string {
	admin := "off"
	if o.relay != nil {
		admin = fmt.Sprintf("127.0.0.1:%d", o.relay.port.Number)
	}
	return []string{
		"WALPOST_DSN=" + o.pg.DSNAs(o.database(), sizeRole, ""), "WALPOST_BROKERS=" + strings.Join(o.cluster.Addr(), ","), "WALPOST_SLOT=" + o.name,
		"WALPOST_PUBLICATION=" + publication, "WALPOST_TOPIC=" + o.name, "WALPOST_SNAPSHOT=none", "WALPOST_ADMIN_LISTEN=" + admin,
	}
}

// output runs a command of walpost, which must succeed, and returns its standard output.
func (o *largeOutbox) output(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, o.walpost, slices.Concat(args, o.flags)...)
	cmd.Env = append(proc.Env(), o.environment()...)
	e, err := o.measureCommand(cmd, args[0])
	if err != nil {
		return nil, err
	}
	o.peak.include(e.peak)
	return e.out.Bytes(), nil
}

func (o *largeOutbox) command(args ...string) step {
	return func(ctx context.Context) error {
		_, err := o.output(ctx, args...)
		return err
	}
}

// install runs init as the owner, and allows the relay to clean up.
func (o *largeOutbox) install() step {
	return inOrder(o.command("init", "--dsn", o.pg.DSN(o.database()), "--grant-relay", sizeRole), o.execute("grant delete on outbox_events to "+sizeRole))
}

// launchRelay starts a relay, and does not wait for it.
func (o *largeOutbox) launchRelay(flags ...string) step {
	return func(ctx context.Context) (err error) {
		o.relay, err = o.startWalpostAt(ctx, o.pg.DSNAs(o.database(), sizeRole, ""), o.cluster.Addr(), o.name, o.name,
			slices.Concat([]string{"--snapshot", "none"}, o.flags, flags)...)
		return err
	}
}

// startRelay starts a relay, and waits until it is ready.
func (o *largeOutbox) startRelay(flags ...string) step {
	return inOrder(o.launchRelay(flags...), func(ctx context.Context) error {
		return o.await(ctx, "the relay to be ready", func() (bool, error) {
			status, err := o.relay.status(ctx) // fails until the relay listens
			return err == nil && status.Ready, nil
		})
	})
}

// stopRelay stops the relay cleanly, if one runs.
func (o *largeOutbox) stopRelay(ctx context.Context) error {
	if o.relay == nil {
		return o.awaitDisconnect(ctx)
	}
	return inOrder(o.recordPeak, o.relay.stop, o.killRelay)(ctx)
}

// recordPeak includes the running relay's memory in the job's peak.
func (o *largeOutbox) recordPeak(context.Context) error {
	peak, err := peakMemory(o.relay.PID())
	o.peak.include(peak)
	return err
}

func (o *largeOutbox) killRelay(ctx context.Context) error {
	o.closeRelay()
	return o.awaitDisconnect(ctx)
}

func (o *largeOutbox) closeRelay() {
	if o.relay != nil {
		o.relay.close()
		o.relay = nil
	}
}

func (o *largeOutbox) dropSlot(ctx context.Context) error { return o.dropSlots(ctx, o.name) }

// requestBackfill runs recover until it waits for a relay.
func (o *largeOutbox) requestBackfill(ctx context.Context) error {
	c, err := o.startWith(o.environment(), o.walpost, "recover")
	if err != nil {
		return err
	}
	err = o.await(ctx, "recover's request", func() (requested bool, err error) {
		err = o.sql.QueryRow(ctx, "select exists (select from walpost.gap where closed_at is null and requested_at is not null)").Scan(&requested)
		return requested, errors.Join(err, c.ended())
	})
	c.kill()
	return errors.Join(err, o.awaitDisconnect(ctx))
}

func (o *largeOutbox) publish(rows int) step { return inOrder(o.write(rows), o.expectRecords(rows)) }

// expectRecords waits until the topic has grown by exactly that many records.
func (o *largeOutbox) expectRecords(more int) step {
	return func(ctx context.Context) error {
		o.records += more
		return o.await(ctx, fmt.Sprint(o.records, " records"), func() (bool, error) {
			records, err := topic.Read(ctx, o.cluster.Addr(), o.name)
			if len(records) > o.records {
				return false, fmt.Errorf("the topic has %d records, want %d", len(records), o.records)
			}
			return len(records) == o.records, err
		})
	}
}

// startCleanup starts a relay with a retention, and waits until its first cleanup, which reads the whole table, is
// counted. The metric's first value can be the start of that cleanup, and the second cleanup can follow without a pause.
func (o *largeOutbox) startCleanup(keep time.Duration) step {
	return inOrder(o.startRelay("--retention-published", keep.String(), "--retention-interval", sizeInterval.String()),
		o.publish(1), o.awaitCheckpoint, o.awaitCleanup, o.awaitCleanup, o.awaitCleanup, o.awaitCleanup)
}

// awaitCleanup waits until the relay reports a later cleanup than at the previous call.
func (o *largeOutbox) awaitCleanup(ctx context.Context) error {
	previous := o.lastCleanup
	return o.await(ctx, "a cleanup", func() (bool, error) {
		text, err := o.relay.get(ctx, "/metrics")
		o.lastCleanup, _ = parseMetric(string(text), "walpost_cleanup_last_success_timestamp_seconds") // absent at first
		return o.lastCleanup > previous, err
	})
}

// awaitCheckpoint waits until the checkpoint counts the newest row as published.
func (o *largeOutbox) awaitCheckpoint(ctx context.Context) error {
	return o.awaitSQL(`select exists (select from walpost.checkpoint
 where published_before::text::bigint > (select xmin::text::bigint from outbox_events order by event_id desc limit 1))`)(ctx)
}

// awaitDisconnect waits until walpost's sessions have ended, and so have reported their statistics.
func (o *largeOutbox) awaitDisconnect(ctx context.Context) error {
	return o.awaitSQL("select count(*) = 1 from pg_stat_activity where datname = current_database()")(ctx)
}

func (o *largeOutbox) awaitSQL(query string) step {
	return func(ctx context.Context) error {
		return o.await(ctx, query, func() (done bool, err error) {
			err = o.sql.QueryRow(ctx, query).Scan(&done)
			return done, err
		})
	}
}

// await polls a condition, and fails early if the relay exits.
func (o *largeOutbox) await(ctx context.Context, what string, done func() (bool, error)) error {
	return testkit.AwaitFor(ctx, sizePatience, 200*time.Millisecond, what, func() (bool, error) {
		if o.relay != nil && !o.relay.Running() {
			return false, o.relay.ended()
		}
		return done()
	})
}
