package pgserver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/testkit/proc"
)

// StandbyOptions says what standby to start.
type StandbyOptions struct {
	// Synchronous makes each commit on the primary wait until the standby has
	// flushed it. When the standby is gone, commits hang; see Asynchronous.
	Synchronous bool
	// SyncSlots keeps logical slots with the failover property synchronised (17
	// and newer).
	SyncSlots bool
	// Settings are added to those that the primary was started with.
	Settings map[string]string
	// Port on 127.0.0.1; 0 takes a free one.
	Port int
}

// standbyName is how standbys name themselves to the primary.
const standbyName = "standby"

// Standby starts a standby with streaming replication and a port of its own, and
// returns when it streams. The caller closes it. A standby that was promoted can
// have standbys of its own.
func (s *Server) Standby(ctx context.Context, o StandbyOptions) (*Server, error) {
	standby, err := s.standby(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("start a standby of PostgreSQL: %w", err)
	}
	return standby, nil
}

func (s *Server) standby(ctx context.Context, o StandbyOptions) (*Server, error) {
	if o.SyncSlots && s.Major() < 17 {
		return nil, errors.New("slots are synchronised from version 17 on")
	}
	dir, err := proc.NewDir(ctx, "pg")
	if err != nil {
		return nil, err
	}
	standby := &Server{opts: s.opts, binaries: s.binaries, user: s.user, dir: dir}
	standby.opts.Port = o.Port
	// No other server has a folder of that name, so none has the slot either.
	slot := strings.ReplaceAll(filepath.Base(dir.Path), "-", "_")
	standby.opts.Settings = maps.Clone(s.opts.Settings)
	if standby.opts.Settings == nil {
		standby.opts.Settings = map[string]string{}
	}
	maps.Copy(standby.opts.Settings, map[string]string{
		"primary_conninfo":          fmt.Sprintf("%s application_name=%s", s.SocketDSN("postgres"), standbyName),
		"primary_slot_name":         slot,
		"hot_standby_feedback":      "on",
		"synchronous_standby_names": "",
	})
	if o.SyncSlots {
		standby.opts.Settings["sync_replication_slots"] = "on"
	}
	maps.Copy(standby.opts.Settings, o.Settings)
	if err := s.feed(ctx, standby, slot, o); err != nil {
		return nil, errors.Join(err, standby.Close())
	}
	s.opts.Log("%s on port %d is a standby of port %d", standby, standby.port, s.port)
	return standby, nil
}

// feed copies the data to the standby and starts it.
func (s *Server) feed(ctx context.Context, standby *Server, slot string, o StandbyOptions) error {
	var name string
	if err := s.query(ctx, `select slot_name from pg_create_physical_replication_slot($1, true)`, &name, slot); err != nil {
		return err
	}
	err := standby.prepare(func() error {
		return s.copyFrozen(ctx, standby.path("data"), standby.user, "pg_replslot")
	})
	if err != nil {
		return err
	}
	if err := standby.signalFile("standby.signal"); err != nil {
		return err
	}
	if err := standby.StartAgain(ctx); err != nil {
		return err
	}
	if err := s.await(ctx, `select count(*) = 1 from pg_stat_replication r join pg_replication_slots s on s.active_pid = r.pid
		where s.slot_name = $1 and r.state = 'streaming'`, slot); err != nil {
		return fmt.Errorf("the standby does not stream: %w: %s", err, standby.LogTail())
	}
	settings := map[string]string{}
	if o.Synchronous {
		settings["synchronous_standby_names"] = standbyName
	}
	if o.SyncSlots {
		settings["synchronized_standby_slots"] = slot
	}
	if err := s.configure(settings); err != nil || !o.Synchronous {
		return err
	}
	return s.await(ctx, `select count(*) = 1 from pg_stat_replication where sync_state = 'sync'`)
}

// Follow starts a stopped server as a standby of another one, as after a switchover. It keeps its slots.
func (s *Server) Follow(ctx context.Context, primary *Server) error {
	if err := s.signalFile("standby.signal"); err != nil {
		return err
	}
	if err := s.StartAgain(ctx); err != nil {
		return err
	}
	if err := s.configure(map[string]string{"primary_conninfo": primary.SocketDSN("postgres")}); err != nil {
		return err
	}
	// A relay's walsender is also in pg_stat_replication, but it has a database.
	err := primary.await(ctx, `select count(*) > 0 from pg_stat_replication r join pg_stat_activity a using (pid)
		where r.state = 'streaming' and a.datid is null`)
	if err != nil {
		return fmt.Errorf("the old primary does not stream: %w: %s", err, s.LogTail())
	}
	return nil
}

// Asynchronous ends the waiting of commits for a synchronous standby, and of
// logical slots for one with synchronised slots.
func (s *Server) Asynchronous() error {
	settings := map[string]string{"synchronous_standby_names": ""}
	if s.Major() >= 17 {
		settings["synchronized_standby_slots"] = ""
	}
	return s.configure(settings)
}

// Detach ends the streaming to this standby: what the primary commits from now on
// is missing here when the standby is promoted.
func (s *Server) Detach(ctx context.Context) error {
	if err := s.configure(map[string]string{"primary_conninfo": ""}); err != nil {
		return err
	}
	if err := s.await(ctx, `select count(*) = 0 from pg_stat_wal_receiver`); err != nil {
		return fmt.Errorf("detach the standby: %w", err)
	}
	return nil
}

// Promote makes the standby a primary, and returns when it takes writes. The old
// primary goes on as it is.
func (s *Server) Promote(ctx context.Context) error {
	var promoted bool
	if err := s.query(ctx, `select pg_promote(false)`, &promoted); err != nil {
		return fmt.Errorf("promote the standby: %w", err)
	}
	if err := s.awaitPrimary(ctx); err != nil {
		return fmt.Errorf("promote the standby: %w: %s", err, s.LogTail())
	}
	return nil
}

func (s *Server) awaitPrimary(ctx context.Context) error {
	return s.await(ctx, `select not pg_is_in_recovery()`)
}

// await waits up to two minutes until a query answers true.
func (s *Server) await(ctx context.Context, sql string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		var yes bool
		err := s.query(ctx, sql, &yes, args...)
		if err == nil && yes {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		}
	}
}
