package pgserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/proc"
)

// Snapshot is a server's data directory at one moment, as a snapshot of the file
// system has it: with the replication slots.
type Snapshot struct{ dir string }

// Remove deletes the copy. Closing the server deletes it too.
func (s *Snapshot) Remove() error { return os.RemoveAll(s.dir) }

// Data returns the copied data directory, for Options.Data: a server beside the first.
func (s *Snapshot) Data() string { return filepath.Join(s.dir, "data") }

// Snapshot copies the data directory. All processes of the server are frozen
// meanwhile; connections stay open.
func (s *Server) Snapshot(ctx context.Context) (*Snapshot, error) {
	dir, err := os.MkdirTemp(s.dir.Path, "snapshot-")
	if err != nil {
		return nil, fmt.Errorf("take a snapshot of PostgreSQL: %w", err)
	}
	if err := s.copyFrozen(ctx, filepath.Join(dir, "data"), s.user); err != nil {
		return nil, errors.Join(fmt.Errorf("take a snapshot of PostgreSQL: %w", err), os.RemoveAll(dir))
	}
	return &Snapshot{dir: dir}, nil
}

// copyFrozen copies the data of a server that must not write meanwhile.
func (s *Server) copyFrozen(ctx context.Context, to string, user proc.User, without ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.running() {
		err = s.process.Freeze(ctx)
	}
	if err == nil {
		err = copyData(s.path("data"), to, user, without...)
	}
	if s.running() {
		_, thaw := s.process.SignalTree(syscall.SIGCONT)
		err = errors.Join(err, thaw)
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(to, "postmaster.pid")))
}

// Restoration says how a snapshot is restored.
type Restoration struct {
	// WithoutSlots leaves the replication slots out, as a base backup does.
	WithoutSlots bool
	// NewestSlots keeps the slots that the server has now, as when a backup is unpacked over the old directory.
	NewestSlots bool
	// Until is an LSN such as 0/3000148. The server then recovers from the
	// snapshot to there, with the WAL that it has written since, and begins a
	// new timeline. All WAL since the snapshot has to be there still.
	Until string
}

// Restore kills the server, puts the snapshot in the place of its data, and
// starts it again on the same port. The system identifier stays the same, and
// without Restoration.Until the timeline does too.
func (s *Server) Restore(ctx context.Context, from *Snapshot, how Restoration) error {
	if err := s.restore(ctx, from, how); err != nil {
		return fmt.Errorf("restore a snapshot of PostgreSQL: %w", err)
	}
	return nil
}

func (s *Server) restore(ctx context.Context, from *Snapshot, how Restoration) error {
	if err := s.Kill9(ctx); err != nil {
		return err
	}
	data, replaced := s.path("data"), s.path("replaced")
	if err := os.RemoveAll(replaced); err != nil {
		return err
	}
	if err := os.Rename(data, replaced); err != nil {
		return err
	}
	var without []string
	if how.WithoutSlots {
		without = []string{"pg_replslot"}
	}
	if err := copyData(filepath.Join(from.dir, "data"), data, s.user, without...); err != nil {
		return err
	}
	if how.NewestSlots {
		slots := filepath.Join(data, "pg_replslot")
		if err := errors.Join(os.RemoveAll(slots), os.Rename(filepath.Join(replaced, "pg_replslot"), slots)); err != nil {
			return err
		}
	}
	if how.Until == "" {
		return errors.Join(s.StartAgain(ctx), os.RemoveAll(replaced))
	}
	if err := s.recoverUntil(ctx, how.Until, filepath.Join(replaced, "pg_wal")); err != nil {
		return err
	}
	return os.RemoveAll(replaced)
}

// recoverUntil starts the server with archive recovery, and returns when it takes
// writes.
func (s *Server) recoverUntil(ctx context.Context, lsn, wal string) error {
	if err := s.signalFile("recovery.signal"); err != nil {
		return err
	}
	settings := map[string]string{
		"restore_command":        fmt.Sprintf(`cp "%s/%%f" "%%p"`, wal),
		"recovery_target_lsn":    lsn,
		"recovery_target_action": "promote",
	}
	if err := s.configure(settings); err != nil {
		return err
	}
	if err := s.StartAgain(ctx); err != nil {
		return err
	}
	if err := s.awaitPrimary(ctx); err != nil {
		return fmt.Errorf("recover until %s: %w: %s", lsn, err, s.LogTail())
	}
	return s.configure(map[string]string{"restore_command": "", "recovery_target_lsn": "", "recovery_target_action": ""})
}

func (s *Server) signalFile(name string) error {
	path := filepath.Join(s.path("data"), name)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return s.user.Own(path)
}

// query asks the server as superuser.
func (s *Server) query(ctx context.Context, sql string, to any, args ...any) error {
	conn, err := pgx.Connect(ctx, s.SocketDSN("postgres"))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return conn.QueryRow(ctx, sql, args...).Scan(to)
}
