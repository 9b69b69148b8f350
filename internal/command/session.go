package command

import (
	"cmp"
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

// Server selects among the hosts of the DSN.
type Server int

const (
	// Primary is the newest primary, for a command that writes.
	Primary Server = iota
	// Newest is the server that a relay would stream from, which may be a standby.
	Newest
	// SlotAndPrimary is Newest for Session.SlotConn, and Primary for Session.Conn if the former is a standby.
	SlotAndPrimary
	// AnyHost is the first host that accepts the connection.
	AnyHost
)

// Spec describes the session of a command.
type Spec struct {
	// Purpose ends the connections' application_name, "walpost/SLOT/PURPOSE".
	Purpose string
	// Application replaces the whole application_name.
	Application string
	Server      Server
	// Direct refuses a connection pooler, for a command that keeps session state. A polling relay accepts one.
	Direct bool
	// CachesStatements makes a Direct command prepare its statements, for one that repeats them for each table or partition.
	CachesStatements bool
	// NeedsStore turns checkpoint.ErrNoStore into a usage error that names "walpost init".
	NeedsStore bool
}

// Session is a command at work on one slot, cursor or share. It owns the command's PostgreSQL connections.
type Session struct {
	*App
	Config *config.Config // of the share, if there are several
	Source source.Source  // the slot or the cursor
	Outbox *tables.Outbox

	Conn     *pgx.Conn // to the server with walpost's tables
	SlotConn *pgx.Conn // to the server with the slot; the same as Conn unless the slot is on a standby
	// SlotInfo is the slot's state when the session began. Only SlotAndPrimary reads it.
	SlotInfo *slot.Info

	// ConnConfig and Application are the settings of SlotConn, for a package that opens connections of its own.
	ConnConfig  *pgx.ConnConfig
	Application string

	opened []*pgx.Conn
}

// Run connects, calls do, and closes the connections. The error has an exit code: do needs to set one only where
// WithExitCode cannot derive it from the cause.
func (a *App) Run(ctx context.Context, cfg *config.Config, spec Spec, do func(*Session) error) error {
	s := &Session{App: a, Config: cfg, Source: source.Of(cfg), Application: cmp.Or(spec.Application, "walpost/"+cfg.Postgres.Slot+"/"+spec.Purpose)}
	defer s.close(ctx)
	err := s.open(ctx, spec)
	if err == nil {
		err = a.choosePublicationOn(ctx, s.SlotConn, cfg)
	}
	if err == nil {
		s.Outbox = a.NewOutbox(cfg, s.SlotConn.Config())
		err = s.nameServer(do(s))
	}
	if spec.NeedsStore {
		err = RequireStore(err, problem.Do("%q creates the table; %q grants the privileges", walpost.Init, walpost.InitGrantRelay))
	}
	return WithExitCode(err)
}

func (s *Session) open(ctx context.Context, spec Spec) (err error) {
	if s.ConnConfig, err = s.locate(ctx, spec.Server, spec.Direct); err != nil {
		return err
	}
	if spec.CachesStatements {
		s.ConnConfig = pg.CacheStatements(s.ConnConfig)
	}
	if s.SlotConn, err = s.connect(ctx, s.ConnConfig); err != nil {
		return err
	}
	s.Conn = s.SlotConn
	if spec.Server != SlotAndPrimary {
		return nil
	}
	if s.SlotInfo, err = s.Source.Inspect(ctx, s.SlotConn); err != nil || !s.SlotInfo.InRecovery {
		return err
	}
	primary, err := s.locate(ctx, Primary, spec.Direct)
	if err == nil {
		s.Conn, err = s.connect(ctx, primary)
	}
	return err
}

// locate returns the settings that lead to a server.
func (s *Session) locate(ctx context.Context, server Server, direct bool) (*pgx.ConnConfig, error) {
	hosts, err := connection.Postgres(s.Config)
	if err != nil {
		return nil, err
	}
	if direct {
		hosts = pg.Direct(hosts)
	}
	switch server {
	case AnyHost:
		return hosts, nil
	case Primary:
		return pg.Writable(ctx, hosts, s.Config.Postgres.Slot, s.Application), nil
	}
	return pg.Newest(ctx, hosts, s.Config.Postgres.Slot, s.Application), nil
}

func (s *Session) connect(ctx context.Context, settings *pgx.ConnConfig) (*pgx.Conn, error) {
	conn, err := pg.Connect(ctx, settings, s.Application)
	if err != nil {
		return nil, err
	}
	s.opened = append(s.opened, conn)
	return conn, nil
}

// ConnectAgain opens another connection to the server of Conn. It is closed with the session.
func (s *Session) ConnectAgain(ctx context.Context) (*pgx.Conn, error) {
	return s.connect(ctx, s.Conn.Config())
}

func (s *Session) close(ctx context.Context) {
	for _, conn := range s.opened {
		_ = conn.Close(context.WithoutCancel(ctx))
		select { // pgx cancels an interrupted statement in the background; without that, a scan would outlive the command
		case <-conn.PgConn().CleanupDone():
		case <-time.After(time.Second):
		}
	}
}
