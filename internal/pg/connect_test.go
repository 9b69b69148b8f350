package pg

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walpost/walpost/internal/testkit/must"
)

// refuse is a server that answers every start-up with one error.
func refuse(t *testing.T, code, message string) (address string) {
	t.Helper()
	return net.JoinHostPort("127.0.0.1", pretend(t, nil, func(backend *pgproto3.Backend, _ net.Conn) {
		backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", SeverityUnlocalized: "FATAL", Code: code, Message: message})
		_ = backend.Flush()
	}))
}

func TestConnectSaysWhatToDo(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		code, message string
		text, hint    string
		passing       bool
		pooled        bool
	}{
		"wrong password": {
			code: "28P01", message: `password authentication failed for user "relay"`,
			text: `password authentication failed for user "relay" (SQLSTATE 28P01)`,
			hint: `check the password of role "relay" in --dsn, WALPOST_DSN (or _FILE), PGPASSWORD or the password file`,
		},
		"password in the message": {
			code: "28P01", message: "no such secret: " + secret,
			text: "no such secret: ******** (SQLSTATE 28P01)",
			hint: `check the password of role "relay" in --dsn, WALPOST_DSN (or _FILE), PGPASSWORD or the password file`,
		},
		"pg_hba": {
			code: "28000", message: `no pg_hba.conf entry for host "10.0.0.9", user "relay", database "app", SSL encryption`,
			text: `no pg_hba.conf entry for host "10.0.0.9", user "relay", database "app", SSL encryption (SQLSTATE 28000)`,
			hint: `add to the server's pg_hba.conf, and reload it: hostssl "app" "relay" <client address>/32 scram-sha-256`,
		},
		"pg_hba without TLS": {
			code: "28000", message: `no pg_hba.conf entry for host "10.0.0.9", user "relay", database "app", no encryption`,
			text: `no pg_hba.conf entry for host "10.0.0.9", user "relay", database "app", no encryption (SQLSTATE 28000)`,
			hint: `the server may accept only TLS connections: set sslmode=require; or add to the server's pg_hba.conf, and reload it: hostssl "app" "relay" <client address>/32 scram-sha-256`,
		},
		"no login": {
			code: "28000", message: `role "relay" is not permitted to log in`,
			text: `role "relay" is not permitted to log in (SQLSTATE 28000)`,
			hint: `alter role "relay" login`,
		},
		"no database": {
			code: "3D000", message: `database "app" does not exist`,
			text: `database "app" does not exist (SQLSTATE 3D000)`,
			hint: `name an existing database in --dsn, or create it: create database "app"`,
		},
		"no replication right": {
			code: "42501", message: "must be superuser or replication role to start walsender",
			text: "must be superuser or replication role to start walsender (SQLSTATE 42501)",
			hint: `alter role "relay" replication; on a managed service grant the provider's replication role instead`,
		},
		"no connect right": {
			code: "42501", message: `permission denied for database "app"`,
			text: `permission denied for database "app" (SQLSTATE 42501)`,
			hint: `grant connect on database "app" to "relay"`,
		},
		"too many connections": {
			code: "53300", message: "sorry, too many clients already",
			text:    "sorry, too many clients already (SQLSTATE 53300)",
			hint:    `raise max_connections, or the connection limit of the role or database, or close connections that are not needed; "walpost status" with an administrator's --dsn shows whose they are`,
			passing: true,
		},
		"too many walsenders": {
			code: "53300", message: "number of requested standby connections exceeds max_wal_senders (currently 10)",
			text:    "number of requested standby connections exceeds max_wal_senders (currently 10) (SQLSTATE 53300)",
			hint:    "raise max_wal_senders and restart the server, or stop an unneeded replication client",
			passing: true,
		},
		"starting": {
			code: "57P03", message: "the database system is starting up",
			text:    "the database system is starting up (SQLSTATE 57P03)",
			hint:    "wait until the server has started, or until it accepts connections again",
			passing: true,
		},
		"parameter": {
			code: "42704", message: `unrecognized configuration parameter "foo"`,
			text: `unrecognized configuration parameter "foo" (SQLSTATE 42704)`,
			hint: "remove the unrecognized parameter from --dsn; a password that contains a space must be in single quotes",
		},
		"PgBouncer": {
			code: "08P01", message: "unsupported startup parameter: replication",
			text: "a connection pooler answers instead of the server: unsupported startup parameter: replication",
			hint: "use the direct endpoint of the server in --dsn: replication and session settings do not work through a pooler",
		},
		"RDS Proxy": {
			code: "0A000", message: "Feature not supported: RDS Proxy currently doesn't support command-line options.",
			text: "a connection pooler answers instead of the server: Feature not supported: RDS Proxy currently doesn't support command-line options.",
			hint: "use the direct endpoint of the server in --dsn: replication and session settings do not work through a pooler",
		},
		"PgBouncer is full": {
			code: "08P01", message: "no more connections allowed (max_client_conn)",
			text: "a connection pooler answers instead of the server: no more connections allowed (max_client_conn)",
			hint: "use the direct endpoint of the server in --dsn: replication and session settings do not work through a pooler",
		},
		"PgBouncer is full, and may be there": {
			code: "08P01", message: "no more connections allowed (max_client_conn)", pooled: true,
			text:    "no more connections allowed (max_client_conn) (SQLSTATE 08P01)",
			passing: true,
		},
		"PgBouncer has no server": {
			code: "08P01", message: "pgbouncer cannot connect to server", pooled: true,
			text:    "pgbouncer cannot connect to server (SQLSTATE 08P01)",
			passing: true,
		},
		"parameter that PgBouncer refuses": {
			code: "08P01", message: "unsupported startup parameter: geqo", pooled: true,
			text: "unsupported startup parameter: geqo (SQLSTATE 08P01)",
			hint: "remove that parameter from --dsn, or add it to PgBouncer's ignore_startup_parameters",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at := refuse(t, tc.code, tc.message)
			dsn := "postgres://relay:" + secret + "@" + at + "/app?sslmode=disable"
			if tc.pooled {
				dsn = Pooled(dsn)
			}
			cfg, err := ParseDSN(dsn)
			must.OK(t, err)
			_, err = Connect(t.Context(), cfg, "walpost/x/test")
			e, ok := errors.AsType[*Error](err)
			if !ok {
				t.Fatalf("got %v, want an *Error", err)
			}
			if want := "connect to PostgreSQL at " + at + ": " + tc.text; e.Error() != want {
				t.Errorf("got  %s\nwant %s", e.Error(), want)
			}
			if e.Hint() != tc.hint {
				t.Errorf("got  %s\nwant %s", e.Hint(), tc.hint)
			}
			if SQLState(err) != tc.code {
				t.Errorf("SQLSTATE %s", SQLState(err))
			}
			if IsPassing(err) != tc.passing {
				t.Errorf("passing is %v", IsPassing(err))
			}
			if text := fmt.Sprintf("%v %+v", e, e.Err); strings.Contains(text, secret) {
				t.Errorf("the password is in %s", text)
			}
		})
	}
}

// TestPasswordWithASpace: its end, which was not quoted, looks like a parameter.
func TestPasswordWithASpace(t *testing.T) {
	t.Parallel()
	for code, message := range map[string]string{"42704": `unrecognized configuration parameter "%s"`, "08P01": "unsupported startup parameter: %s"} {
		host, port, _ := net.SplitHostPort(refuse(t, code, fmt.Sprintf(message, secret)))
		cfg, err := ParseDSN("host=" + host + " port=" + port + " user=relay sslmode=disable password=a " + secret + "=1")
		must.OK(t, err)
		_, err = Connect(t.Context(), cfg, "walpost/x/test")
		e, ok := errors.AsType[*Error](err)
		if !ok || !strings.Contains(e.Text, "parameter") {
			t.Fatalf("got %v", err)
		}
		if text := fmt.Sprintf("%v %+v %s", e, e.Err, e.Hint()); strings.Contains(text, secret) {
			t.Errorf("a part of the password is in %s", text)
		}
	}
}

func TestUnknownParameterIsNamed(t *testing.T) {
	t.Parallel()
	const message = `unrecognized configuration parameter "pgbouncer"`
	cfg, err := ParseDSN("postgres://relay:" + secret + "@" + refuse(t, "42704", message) + "/app?sslmode=disable&pgbouncer=true")
	must.OK(t, err)
	_, err = Connect(t.Context(), cfg, "walpost/x/test")
	if err == nil || !strings.Contains(err.Error(), message) || strings.Contains(err.Error(), "pooler answers") {
		t.Errorf("got %v", err)
	}
}

func TestConnectUnreachable(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	at := l.Addr().String()
	_ = l.Close() // nothing listens there any more
	cfg, err := ParseDSN("postgres://relay:" + secret + "@" + at + "/app")
	must.OK(t, err)
	_, err = ConnectReplication(t.Context(), ReplicationConfig(cfg, "walpost/x/stream"))
	if want := "connect to PostgreSQL at " + at + ": connection refused"; err == nil || err.Error() != want {
		t.Fatalf("got %v, want %s", err, want)
	}
	e := Describe(err)
	if want := "start the server, or check host and port in --dsn and listen_addresses of the server"; e.Hint() != want {
		t.Errorf("hint %q", e.Hint())
	}
	if !IsPassing(err) {
		t.Error("an unreachable server does not pass")
	}
}

// TestPasswordInTheUser: where the colon of a URL is escaped, the password is a part of the role's name.
func TestPasswordInTheUser(t *testing.T) {
	t.Parallel()
	for _, user := range []string{"u:" + secret, "u;pwd=" + secret, "u:" + secret + strings.Repeat("x", 70)} {
		host, port, _ := net.SplitHostPort(refuse(t, "28000", fmt.Sprintf(`role "%.63s" does not exist`, user)))
		cfg, err := ParseDSN("host=" + host + " port=" + port + " sslmode=disable user=" + user)
		must.OK(t, err)
		_, err = Connect(t.Context(), cfg, "walpost/x/test")
		e := Describe(err)
		if text := fmt.Sprintf("%v %+v %s", e, e.Err, e.Hint()); strings.Contains(text, secret) || !strings.Contains(text, "does not exist") {
			t.Errorf("%s", text)
		}
	}
}
