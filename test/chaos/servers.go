package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	slotName   = "chaos"
	judgeSlot  = "chaos_judge"
	database   = "postgres"
	topicOf    = "chaos."
	partitions = 4 // of each topic at the start
)

// aggregateTypes are also the topics. That of the last one is compacted.
var aggregateTypes = []string{"order", "payment", "shipment", compacted}

const compacted = "balance"

// compaction makes the broker compact all that it can at once.
var compaction = map[string]string{
	"cleanup.policy": "compact", "segment.ms": "300", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "0",
}

var postgresSettings = map[string]string{
	"checkpoint_timeout": "30s",   // slots reach the disk with a checkpoint
	"max_wal_size":       "256MB", // copies of the data have it too
	"deadlock_timeout":   "200ms",
}

// decodingMemory returns the run's logical_decoding_work_mem. With 64kB, PostgreSQL streams a transaction of a few hundred rows.
func (o options) decodingMemory() string {
	return cmp.Or(o.workMem, []string{"64kB", "64MB"}[o.seed%2])
}

// streams reports whether the relays run with --streaming, which they do for an even seed.
func (o options) streams() bool { return o.seed%2 == 0 }

// serverSettings returns the run's settings for PostgreSQL.
func (o options) serverSettings() map[string]string {
	settings := maps.Clone(postgresSettings)
	settings["logical_decoding_work_mem"] = o.decodingMemory()
	return settings
}

// servers are what the relay stands between.
type servers struct {
	pg     atomic.Pointer[pgserver.Server] // the primary; a promotion changes it
	pgLine *proxy.Proxy                    // before it, for the relay alone
	kafka  *kafkaserver.Cluster
	binary string
	polls  bool // the relay has no slot
	shares int  // of a table with marks; 0: it has none
}

func startServers(ctx context.Context, o options, dir string, log func(string, ...any)) (*servers, error) {
	s := &servers{polls: o.source == sourcePoll, shares: o.shares}
	group, starting := errgroup.WithContext(ctx)
	group.Go(func() error {
		pg, err := pgserver.Start(starting, pgserver.Options{
			Major: o.pg, FsyncOff: true, Password: firstPassword, Log: log, Settings: o.serverSettings(),
		})
		if err != nil {
			return err
		}
		s.pg.Store(pg)
		s.pgLine, err = proxy.New(pg.Addr())
		return err
	})
	group.Go(func() (err error) {
		s.kafka, err = kafkaserver.Start(starting, kafkaserver.Options{
			Brokers: o.brokers, SASL: true, Proxied: true, Log: log,
			Settings: map[string]string{"log.cleaner.backoff.ms": "200"},
		})
		return err
	})
	group.Go(func() (err error) {
		if s.binary = o.walpost; s.binary == "" {
			s.binary, err = testkit.BuildIn(starting, dir, "cmd/walpost")
		}
		return err
	})
	if err := group.Wait(); err != nil {
		return s, err
	}
	for _, t := range aggregateTypes {
		spec := topic.Spec{Name: topicOf + t, Partitions: partitions, Replication: o.brokers}
		if t == compacted {
			spec.Config = compaction
		}
		if err := topic.Create(ctx, s.kafka.DirectAddr(), spec); err != nil {
			return s, err
		}
	}
	return s, nil
}

// primary is the server that the application writes to.
func (s *servers) primary() *pgserver.Server { return s.pg.Load() }

func (s *servers) close() error {
	var errs []error
	if s.pgLine != nil {
		s.pgLine.Close()
	}
	if s.kafka != nil {
		errs = append(errs, s.kafka.Close())
	}
	if pg := s.primary(); pg != nil {
		errs = append(errs, pg.Close())
	}
	return errors.Join(errs...)
}

// prepare makes what the relay, the writers and the judge need in PostgreSQL.
func (s *servers) prepare(ctx context.Context) error {
	flags := []string{"--create-table"}
	if s.shares > 0 {
		flags = nil
		if err := s.statements(ctx, markedTable); err != nil {
			return err
		}
	}
	if err := s.walpost(ctx, "init", flags...); err != nil {
		return err
	}
	db, err := pgx.Connect(ctx, s.primary().SocketDSN(database))
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	for _, sql := range []string{
		// The row of an aggregate is locked by the transaction that writes its next events, so
		// versions are handed out in commit order.
		`create table aggregates (type text, id text, version int not null default 0, primary key (type, id))`,
		`create table foreign_traffic (id bigserial primary key, pad text)`,
		// Not the relay's publication: that one is changed by faults.
		`create publication ` + judgeSlot + ` for table public.outbox_events with (publish = 'insert')`,
		`select pg_create_logical_replication_slot('` + judgeSlot + `', 'pgoutput')`,
		// The judge counts what cleanup has deleted as rows of the outbox.
		`create table cleaned_rows (event_id uuid, created_at timestamptz)`,
		`create function note_cleaned() returns trigger language plpgsql as $$
			begin insert into public.cleaned_rows select event_id, created_at from gone; return null; end $$`,
		// What has waited for a topic leaves no trace in quarantine.
		`create table set_aside (event_id text)`,
		`create function note_set_aside() returns trigger language plpgsql security definer as $$
			begin insert into public.set_aside values (new.event_id); return null; end $$`,
		`create trigger note after insert on walpost.quarantine for each row execute function note_set_aside()`,
	} {
		if _, err := db.Exec(ctx, sql); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

// walpost runs a command of it.
func (s *servers) walpost(ctx context.Context, command string, flags ...string) error {
	return s.command(ctx, s.primary(), command, flags...)
}

// command runs one for another server.
func (s *servers) command(ctx context.Context, at *pgserver.Server, command string, flags ...string) error {
	args := slices.Concat([]string{command, "--dsn", at.DSN(database)}, s.flags(), flags)
	_, err := runner.Command(ctx, s.binary, nil, args...)
	return err
}

// query runs f with a connection that nothing stands before, until it succeeds.
func (s *servers) query(ctx context.Context, f func(*pgx.Conn) error) error {
	for {
		err := s.once(ctx, f)
		if err == nil || ctx.Err() != nil {
			return err
		}
		pause(ctx, 100*time.Millisecond)
	}
}

func (s *servers) once(ctx context.Context, f func(*pgx.Conn) error) error {
	call, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	db, err := pgx.Connect(call, s.primary().SocketDSN(database))
	if err != nil {
		return err
	}
	defer db.Close(context.WithoutCancel(call))
	return f(db)
}

// walEnd is where the WAL ends now.
func (s *servers) walEnd(ctx context.Context) (lsn uint64, err error) {
	err = s.query(ctx, func(db *pgx.Conn) error {
		return db.QueryRow(ctx, `select (pg_current_wal_insert_lsn() - '0/0')::int8`).Scan(&lsn)
	})
	return lsn, err
}

// confirmed is the slot's position in PostgreSQL.
func (s *servers) confirmed(ctx context.Context) (lsn uint64, err error) {
	err = s.once(ctx, func(db *pgx.Conn) error {
		return db.QueryRow(ctx, `select (confirmed_flush_lsn - '0/0')::int8 from pg_replication_slots where slot_name = $1`, slotName).Scan(&lsn)
	})
	return lsn, err
}
