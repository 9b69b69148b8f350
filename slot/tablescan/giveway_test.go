package tablescan

import (
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// ownCancelKeys replaces the PID in the server's cancel key, as Neon's proxy does.
type ownCancelKeys struct {
	server  *pgproto3.Frontend
	pending []byte
}

func (p *ownCancelKeys) Read(data []byte) (int, error) {
	if len(p.pending) == 0 {
		message, err := p.server.Receive()
		if err != nil {
			return 0, err
		}
		if key, ok := message.(*pgproto3.BackendKeyData); ok {
			key.ProcessID ^= 1 << 30
		}
		p.pending, err = message.Encode(nil)
		if err != nil {
			return 0, err
		}
	}
	n := copy(data, p.pending)
	p.pending = p.pending[n:]
	return n, nil
}

func TestSnapshotGivesWayBehindAProxy(t *testing.T) {
	t.Parallel()
	dsn := slottest.StartServer(t, 0, nil).DSN("postgres")
	writer := slottest.Connect(t, dsn)
	migration := slottest.Connect(t, dsn)
	slottest.Exec(t, writer, "create table out (id text)", "set lock_timeout = '30s'", "set statement_timeout = 0")
	slottest.Exec(t, migration, "set lock_timeout = 0", "set statement_timeout = 0")
	_, err := snapshotOf(t, dsn, func(opt *SnapshotOptions) {
		opt.GaveWay = func(string) {}
		opt.Config.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
			return pgproto3.NewFrontend(&ownCancelKeys{server: pgproto3.NewFrontend(r, nil)}, w)
		}
	}, "out")
	must.OK(t, err)
	migrated := make(chan error, 1)
	go func() {
		_, err := migration.Exec(t.Context(), "alter table public.out add column note text")
		migrated <- err
	}()
	testkit.Await(t, "a migration that waits for the snapshot", func() bool {
		return slottest.Value[bool](t, writer, "select exists (select from pg_locks where relation = 'public.out'::regclass and not granted)")
	})
	slottest.Exec(t, writer, "insert into public.out values ('a')")
	must.OK(t, <-migrated)
}
