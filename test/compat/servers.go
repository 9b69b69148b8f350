package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// servers are one PostgreSQL, and a Kafka for each lane: configurations name their
// topics, so a Kafka serves one run at a time, and is empty before each.
type servers struct {
	pg    *pgserver.Server
	lanes []*lane
	log   func(format string, args ...any)
}

func startServers(ctx context.Context, major, lanes int, log func(string, ...any)) (_ *servers, err error) {
	s := &servers{log: log}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	s.pg, err = pgserver.Start(ctx, pgserver.Options{Major: major, FsyncOff: true, Log: log, Settings: map[string]string{
		"max_replication_slots": "50", "max_wal_senders": "50",
	}})
	if err != nil {
		return nil, err
	}
	for range lanes {
		l, err := startLane(ctx, log)
		if err != nil {
			return nil, err
		}
		s.lanes = append(s.lanes, l)
	}
	return s, nil
}

// inLanes calls do for each index below n, with one call at a time in each lane. The first error ends it.
func (s *servers) inLanes(ctx context.Context, n int, do func(ctx context.Context, l *lane, i int) error) error {
	var taken atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for _, l := range s.lanes {
		group.Go(func() error {
			for i := int(taken.Add(1)); i <= n && ctx.Err() == nil; i = int(taken.Add(1)) {
				if err := do(ctx, l, i-1); err != nil {
					return err
				}
			}
			return context.Cause(ctx)
		})
	}
	return group.Wait()
}

func (s *servers) close() error {
	var errs []error
	for _, l := range s.lanes {
		l.client.Close()
		errs = append(errs, l.kafka.Close())
	}
	if s.pg != nil {
		errs = append(errs, s.pg.Close())
	}
	return errors.Join(errs...)
}

// database is one for a single run.
type database struct {
	servers *servers
	name    string
	slot    string
	conn    *pgx.Conn // of the rows' author
}

func (s *servers) newDatabase(ctx context.Context) (*database, error) {
	d := &database{servers: s, name: testkit.Unique("compat"), slot: testkit.Unique("compat")}
	if err := s.exec(ctx, "create database "+d.name); err != nil {
		return nil, err
	}
	var err error
	if d.conn, err = pgx.Connect(ctx, s.pg.SocketDSN(d.name)); err != nil {
		return nil, err
	}
	return d, nil
}

// exec runs a statement that concerns no database of a run.
func (s *servers) exec(ctx context.Context, sql string, args ...any) error {
	conn, err := pgx.Connect(ctx, s.pg.SocketDSN("postgres"))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, sql, args...)
	return err
}

// drop drops the database with its slots, once they are free.
func (d *database) drop(ctx context.Context) error {
	err := d.conn.Close(ctx)
	return errors.Join(err, testkit.AwaitFor(ctx, 20*time.Second, 20*time.Millisecond, "slots to be free", func() (bool, error) {
		if err := d.servers.exec(ctx, `select pg_drop_replication_slot(slot_name) from pg_replication_slots
			where database = $1 and not active`, d.name); err != nil {
			return false, nil // another session was faster
		}
		return d.servers.exec(ctx, "drop database "+d.name+" with (force)") == nil, nil
	}))
}

func (d *database) execute(ctx context.Context, script string) error {
	return execute(ctx, d.conn, script)
}

// end is where the WAL ends now.
func (d *database) end(ctx context.Context) (lsn string, err error) {
	err = d.conn.QueryRow(ctx, "select pg_current_wal_lsn()::text").Scan(&lsn)
	return lsn, err
}

func (d *database) is(ctx context.Context, sql string, args ...any) (bool, error) {
	var is bool
	err := d.conn.QueryRow(ctx, "select coalesce(("+sql+"), false)", args...).Scan(&is)
	return is, err
}

// streaming says that a relay reads the slot. A slot that is being made is active
// too, but its beginning is not known yet.
func (d *database) streaming(ctx context.Context) (bool, error) {
	return d.is(ctx, `select true from pg_stat_replication r
		join pg_replication_slots s on s.active_pid = r.pid where slot_name = $1 and state in ('catchup', 'streaming')
		and confirmed_flush_lsn is not null`, d.slot)
}

func (d *database) confirmed(ctx context.Context, lsn string) (bool, error) {
	return d.is(ctx, "select confirmed_flush_lsn >= $2::text::pg_lsn from pg_replication_slots where slot_name = $1", d.slot, lsn)
}

func (d *database) sent(ctx context.Context, lsn string) (bool, error) {
	return d.is(ctx, `select sent_lsn >= $2::text::pg_lsn from pg_stat_replication r
		join pg_replication_slots s on s.active_pid = r.pid where slot_name = $1`, d.slot, lsn)
}

// rewritten is the configuration of a connector with the run's own server,
// database and slot.
func (d *database) rewritten(config map[string]string) map[string]string {
	own := map[string]string{
		"database.hostname": "127.0.0.1", "database.port": fmt.Sprint(d.servers.pg.Port()), "database.user": pgserver.Superuser,
		"database.password": "unused", "database.dbname": d.name, "slot.name": d.slot,
	}
	for key, value := range config {
		if _, ok := own[key]; !ok {
			own[key] = value
		}
	}
	return own
}
