package pg

import (
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// droppingProxy forwards only the startup parameters that Neon's proxy forwards.
type droppingProxy struct {
	io.Writer
	started bool
}

func (p *droppingProxy) Write(data []byte) (int, error) {
	if p.started {
		return p.Writer.Write(data)
	}
	p.started = true
	var startup pgproto3.StartupMessage
	if err := startup.Decode(data[4:]); err != nil {
		return 0, err
	}
	maps.DeleteFunc(startup.Parameters, func(name, _ string) bool {
		return !slices.Contains([]string{"user", "database", "application_name", "replication", "options"}, name)
	})
	kept, err := startup.Encode(nil)
	if err == nil {
		_, err = p.Writer.Write(kept)
	}
	return len(data), err
}

func TestSettingsSurviveAProxy(t *testing.T) {
	t.Parallel()
	for _, major := range testkit.Majors(t) {
		ctx, dsn := t.Context(), testkit.Postgres(t, major).NewDB(t)
		admin := testkit.Connect(t, dsn)
		for _, setting := range []string{
			"client_encoding = 'LATIN1'", "datestyle = 'SQL, DMY'", "intervalstyle = 'iso_8601'", "timezone = 'Europe/Berlin'", "extra_float_digits = 0",
			"bytea_output = 'escape'", "jit = on", "statement_timeout = '1min'", "lock_timeout = '1min'", "client_min_messages = 'error'",
		} {
			testkit.ExecOn(t, admin, "alter database "+QuoteIdent(admin.Config().Database)+" set "+setting)
		}
		proxied := func(dsn string) *pgx.ConnConfig {
			cfg, err := ParseDSN(dsn)
			must.OK(t, err)
			cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
				return pgproto3.NewFrontend(r, &droppingProxy{Writer: w})
			}
			return cfg
		}
		connect := func(cfg *pgx.ConnConfig) *pgx.Conn {
			conn, err := Connect(ctx, cfg, "test")
			must.OK(t, err)
			t.Cleanup(func() { _ = conn.Close(ctx) })
			return conn
		}
		expect := func(kind string, conn *pgconn.PgConn, settings map[string]string) {
			for name, want := range settings {
				row, err := ask(ctx, conn, "select current_setting("+QuoteLiteral(name)+")", 1)
				must.OK(t, err)
				if got := string(row[0]); got != want {
					t.Errorf("PostgreSQL %d, %s connection: %s is %q, want %q", major, kind, name, got, want)
				}
			}
		}

		conn := connect(proxied(dsn + "&options=-c%20work_mem%3D7MB%20-c%20TimeZone%3DAsia/Tokyo%20-c%20lock_timeout%3D3s" +
			"&walpost.trust_table_owners=on&row_security=off&search_path=public&only_for_the_proxy=1&ignore_system_indexes=off"))
		expect("ordinary", conn.PgConn(), pinned)
		expect("ordinary", conn.PgConn(), map[string]string{
			"statement_timeout": "10s", "lock_timeout": "3s", "work_mem": "7MB", "row_security": "off", trustSetting: "on", "search_path": "pg_catalog, pg_temp",
		})

		cfg := ReplicationConfig(conn.Config(), "test")
		SetDefault(cfg, "wal_sender_timeout", "7s")
		repl, err := ConnectReplication(ctx, cfg)
		must.OK(t, err)
		t.Cleanup(func() { _ = repl.Close(ctx) })
		expect("replication", repl, pinned)
		expect("replication", repl, map[string]string{"statement_timeout": "0", "wal_sender_timeout": "7s", "client_min_messages": "warning"})

		polling, err := ConnectReplication(ctx, ReplicationConfig(proxied(Pooled(dsn)), "test"))
		must.OK(t, err)
		t.Cleanup(func() { _ = polling.Close(ctx) })
		expect("polling relay's replication", polling, pinned)

		_, err = Connect(ctx, proxied(Pooled(dsn)), "test")
		if err == nil || IsPassing(err) || !strings.Contains(Describe(err).Hint(), "set client_encoding = 'UTF8'") {
			t.Errorf("PostgreSQL %d, pooled connection in LATIN1: got %v, want a permanent error that names the setting", major, err)
		}
		testkit.ExecOn(t, admin, "alter role current_user in database "+QuoteIdent(admin.Config().Database)+" set client_encoding = 'UTF8'")
		shared := connect(proxied(Pooled(dsn)))
		must.OK(t, InTransaction(ctx, shared, func() error {
			expect("pooled", shared.PgConn(), pinned)
			return nil
		}))
		var now time.Time
		must.OK(t, shared.QueryRow(ctx, "select now()").Scan(&now))
		expect("idle pooled", shared.PgConn(), map[string]string{"DateStyle": "SQL, DMY", "TimeZone": "Europe/Berlin", "bytea_output": "escape", "statement_timeout": "1min"})
	}
}

// TestSharedSessionKeepsItsSettings connects through a pooler that drops startup parameters instead of refusing them.
func TestSharedSessionKeepsItsSettings(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dsn := testkit.PgBouncer(t, testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t), "default_pool_size = 1", "ignore_startup_parameters = options")
	cfg, err := ParseDSN(Pooled(dsn))
	must.OK(t, err)
	cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		return pgproto3.NewFrontend(r, &droppingProxy{Writer: w})
	}
	application, err := Connect(ctx, cfg, "application")
	must.OK(t, err)
	defer func() { _ = application.Close(ctx) }()
	settings := func() (all string) {
		must.OK(t, application.QueryRow(ctx, "select string_agg(name || '=' || setting, ' ' order by name) from pg_settings").Scan(&all))
		return all
	}
	before := settings()

	_, ordinary := Connect(ctx, Direct(cfg), "test")
	_, derived := Connect(ctx, Direct(application.Config()), "test")
	for _, err := range []error{ordinary, derived} {
		if err == nil || !NeedsOwnSession(err) || IsPassing(err) {
			t.Errorf("got %v, want a permanent error that names the direct endpoint", err)
		}
	}
	if settings() != before {
		t.Error("the application's session has other settings than before")
	}
}

// TestDeclaredOwnSession connects through a pooler in session mode that drops the startup parameter options.
func TestDeclaredOwnSession(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dsn := testkit.PgBouncer(t, testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t),
		"pool_mode = session", "default_pool_size = 1", "ignore_startup_parameters = options")
	connect := func(parameters string) error {
		cfg, err := ParseDSN(dsn + parameters)
		must.OK(t, err)
		cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
			return pgproto3.NewFrontend(r, &droppingProxy{Writer: w})
		}
		conn, err := Connect(ctx, cfg, "test")
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	}
	const declaration = "walpost.own_session=on"
	must.OK(t, connect("&"+declaration))
	for _, parameters := range []string{"", "&walpost.own_session=off"} { // the pooler has reset the same server session
		if err := connect(parameters); !NeedsOwnSession(err) || !strings.Contains(Describe(err).Hint(), declaration) {
			t.Errorf("with %q: got %v, want a refusal that names %s", parameters, err, declaration)
		}
	}
}
