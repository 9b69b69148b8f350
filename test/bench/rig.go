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
	"github.com/walpost/walpost/slot"
)

const (
	publication = "walpost"
	database    = "postgres"
)

// rig is the servers, the programs and what is needed to drive them.
type rig struct {
	pg       *pgserver.Server
	cluster  *kafkaserver.Cluster
	dir      *proc.Dir
	sql      *pgx.Conn
	offsets  *offsets
	walpost  string // the product's binary
	other    string // the binary of -other
	debezium string // the version that startDebezium has run, if any
	discard  string // ours
	loop     string // what people write who have no relay
	receiver string // pg_recvlogical; empty if there is none
	profile  string // file for a CPU profile of discard; empty: none
	profiles string // folder for those of the product; empty: none
	writer   string // SQL for the transaction that wrote a row, where rows are changed later; empty: xmin
	tls      bool   // PostgreSQL offers it, and every client prefers it
	say      func(format string, args ...any)
	runs     int // names logs and results apart
	closers  []func() error
}

// newRig builds and starts everything. Close it also after an error.
func newRig(ctx context.Context, opt options, say func(string, ...any)) (*rig, error) {
	r := &rig{say: say, profile: opt.profile, profiles: opt.profiles, other: opt.other, tls: opt.tls}
	var err error
	if r.dir, err = proc.NewDir(ctx, "bench"); err != nil {
		return r, err
	}
	r.closers = append(r.closers, r.dir.Remove)
	if opt.binary != "" {
		r.walpost = opt.binary
	} else if err := r.build(ctx); err != nil {
		return r, err
	}
	if err := r.installBuilds(); err != nil {
		return r, err
	}
	if !opt.ownReader {
		if r.receiver, err = findReceiver(ctx, say); err != nil {
			return r, err
		}
	}
	if r.receiver == "" {
		say("the limit is measured without pg_recvlogical")
	}
	// No checkpoint, vacuum or WAL recycling in the middle of a measurement.
	settings := map[string]string{
		"max_wal_size": "20GB", "checkpoint_timeout": "1h", "shared_buffers": "512MB",
		"autovacuum": "off", "track_commit_timestamp": "on",
	}
	if opt.busy {
		settings["shared_preload_libraries"] = "pg_stat_statements"
	}
	r.pg, err = pgserver.Start(ctx, pgserver.Options{Major: pgserver.Default, TLS: opt.tls, Log: say, Settings: settings, FsyncOff: opt.size})
	if err != nil {
		return r, err
	}
	r.closers = append(r.closers, r.pg.Close)
	r.cluster, err = kafkaserver.Start(ctx, kafkaserver.Options{Throughput: true, Proxied: opt.far, Log: say})
	if err != nil {
		return r, err
	}
	r.closers = append(r.closers, r.cluster.Close)
	r.offsets = newOffsets(r.cluster.DirectAddr())
	r.closers = append(r.closers, r.offsets.close)
	return r, r.prepare(ctx)
}

// build makes the binaries from the sources that this program was made of.
func (r *rig) build(ctx context.Context) error {
	if err := os.Setenv("CGO_ENABLED", "0"); err != nil { // as in the Dockerfile
		return err
	}
	r.walpost, r.discard, r.loop = filepath.Join(r.dir.Path, "walpost"), filepath.Join(r.dir.Path, "discard"), filepath.Join(r.dir.Path, "loop")
	for path, pkg := range map[string]string{r.walpost: "cmd/walpost", r.discard: "test/bench/discard", r.loop: "test/bench/loop"} {
		flags := []string{"-trimpath"} // so that all three share their compiled packages
		if pkg == "cmd/walpost" {
			more, err := r.overlay(ctx)
			if err != nil {
				return err
			}
			// As in the Dockerfile.
			flags = append([]string{"-trimpath", "-ldflags", "-s -w"}, more...)
		}
		if err := testkit.BuildFor(ctx, path, pkg, flags...); err != nil {
			return err
		}
	}
	return nil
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
		Tables: []slot.Table{{Schema: "public", Name: "outbox_events"}},
	}); err != nil {
		return err
	}
	if r.sql, err = pgx.Connect(ctx, r.pg.SocketDSN(database)); err != nil {
		return err
	}
	r.closers = append(r.closers, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		return r.sql.Close(ctx)
	})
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
