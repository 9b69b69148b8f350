package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	publication = "walpost"
	database    = "postgres"
)

// rig is the servers, the programs and the options of one scenario.
type rig struct {
	programs
	opt      options
	machine  *Machine // receives the servers' versions
	pg       *pgserver.Server
	cluster  *kafkaserver.Cluster
	dir      *proc.Dir
	sql      *pgx.Conn
	trips    *trips // of sql, in a scenario without a relay
	offsets  *offsets
	receiver string // pg_recvlogical; empty if there is none
	writer   string // SQL for the transaction that wrote a row, where rows are changed later; empty: xmin
	say      func(format string, args ...any)
	runs     int // names logs and results apart
	closers  []func() error
}

// open starts and prepares the servers. Close the rig also after an error.
func (r *rig) open(ctx context.Context, needs need) (err error) {
	if r.dir, err = proc.NewDir(ctx, "bench"); err != nil {
		return err
	}
	r.closers = append(r.closers, r.dir.Remove)
	// No checkpoint, vacuum or WAL recycling in the middle of a measurement.
	settings := map[string]string{
		"max_wal_size": "20GB", "checkpoint_timeout": "1h", "shared_buffers": "512MB", "autovacuum": "off",
		"track_commit_timestamp": fmt.Sprint(needs.has(needRelay)), "fsync": fmt.Sprint(!needs.has(needFsyncOff)),
	}
	if needs.has(needStatements) {
		settings["shared_preload_libraries"] = "pg_stat_statements"
	}
	r.pg, err = pgserver.Start(ctx, pgserver.Options{
		Major: pgserver.Default, TLS: r.opt.tls && needs.has(needRelay), Log: r.say, Settings: settings, FsyncOff: needs.has(needFsyncOff),
	})
	if err != nil {
		return err
	}
	r.closers = append(r.closers, r.pg.Close)
	r.machine.Postgres = r.pg.String()
	if needs.has(needKafka) {
		r.cluster, err = kafkaserver.Start(ctx, kafkaserver.Options{
			Throughput: needs.has(needRelay), Proxied: needs.has(needProxy), SASL: needs.has(needLogin), Authorizer: needs.has(needLogin), Log: r.say,
		})
		if err != nil {
			return err
		}
		r.offsets = newOffsets(r.cluster.DirectAddr())
		r.closers = append(r.closers, r.cluster.Close, r.offsets.close)
		r.machine.Kafka = r.cluster.String()
	}
	if !needs.has(needRelay) {
		return r.prepareLibrary(ctx)
	}
	if !r.opt.ownReader {
		if r.receiver, err = findReceiver(ctx, r.say); err != nil {
			return err
		}
	}
	if err = errors.Join(r.installBuilds(), r.prepare(ctx)); err == nil && needs.has(needWarmBroker) && r.opt.warmUp > 0 {
		_, err = r.backlog(ctx, phase{"warmup", r.opt.warmUp, rowsPerTx, 1, []string{byKafka}})
	}
	return err
}

// prepareLibrary connects as an application does, and installs the tables of package outbox.
func (r *rig) prepareLibrary(ctx context.Context) (err error) {
	if r.sql, r.trips, err = connectCounted(ctx, r.pg.DSN(database)); err != nil {
		return err
	}
	r.closers = append(r.closers, r.disconnect)
	_, err = outbox.Migrate(ctx, r.sql, outbox.MigrateOptions{})
	return err
}

func (r *rig) disconnect() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return r.sql.Close(ctx)
}

const module = "github.com/walpost/walpost/"

// goList returns the folder of a package.
func goList(ctx context.Context, pkg string) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", module+pkg).Output()
	if err != nil {
		return "", fmt.Errorf("find %s: %w", pkg, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// findReceiver returns the path of pg_recvlogical, "" where there is none.
func findReceiver(ctx context.Context, say func(string, ...any)) (string, error) {
	const name = "pg_recvlogical"
	binaries, err := pgserver.Find(ctx, pgserver.Default, say)
	if err != nil {
		return "", err
	}
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name)
	for _, path := range append([]string{filepath.Join(binaries.Dir, name)}, installed...) {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	path, err := exec.LookPath(name)
	if errors.Is(err, exec.ErrNotFound) {
		return "", nil
	}
	return path, err
}

func (r *rig) prepare(ctx context.Context) error {
	conf, err := pg.ParseDSN(r.pg.DSN(database))
	if err != nil {
		return err
	}
	const first = "bench_init" // setup makes all three
	if _, err := setup.Install(ctx, conf, setup.Desired{
		Slot: first, Publication: publication, CreateTables: true, Checkpoint: true,
		Tables: []catalog.Table{{Schema: "public", Name: "outbox_events"}},
	}); err != nil {
		return err
	}
	if r.sql, err = pgx.Connect(ctx, r.pg.SocketDSN(database)); err != nil {
		return err
	}
	r.closers = append(r.closers, r.disconnect)
	if err := r.exec(ctx, createFill); err != nil {
		return err
	}
	return r.dropSlots(ctx, first)
}

func (r *rig) exec(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := r.sql.Exec(ctx, sql); err != nil {
			return fmt.Errorf("%.60s: %w", sql, err)
		}
	}
	return nil
}

func (r *rig) createSlot(ctx context.Context, name string) error {
	_, err := r.sql.Exec(ctx, "select pg_create_logical_replication_slot($1, 'pgoutput')", name)
	if err != nil {
		return fmt.Errorf("create slot %q: %w", name, err)
	}
	return nil
}

// onKafka is the rig on a cluster of its own, until end.
func (r *rig) onKafka(ctx context.Context, opt kafkaserver.Options) (inner *rig, end func() error, err error) {
	cluster, err := kafkaserver.Start(ctx, opt)
	if err != nil {
		return nil, nil, err
	}
	other := *r
	other.cluster, other.offsets = cluster, newOffsets(cluster.DirectAddr())
	return &other, func() error { return errors.Join(other.offsets.close(), cluster.Close()) }, nil
}

// dropSlots waits for walsenders that have not noticed yet that they are alone.
func (r *rig) dropSlots(ctx context.Context, names ...string) error {
	const (
		busy = `select count(*) from pg_replication_slots where slot_name = any($1) and active`
		drop = `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = any($1)`
	)
	return testkit.AwaitFor(ctx, 20*time.Second, 20*time.Millisecond, "slots to be free", func() (bool, error) {
		var left int
		if err := r.sql.QueryRow(ctx, busy, names).Scan(&left); err != nil || left > 0 {
			return false, err
		}
		_, err := r.sql.Exec(ctx, drop, names)
		return err == nil, err
	})
}

// close ends everything, the last first.
func (r *rig) close() error {
	var errs []error
	for i := len(r.closers) - 1; i >= 0; i-- {
		errs = append(errs, r.closers[i]())
	}
	return errors.Join(errs...)
}
