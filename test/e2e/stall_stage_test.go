package e2e

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// stage is an installation whose relay has a role that owns nothing, and reaches PostgreSQL through a proxy.
type stage struct {
	*tenants
	r          *relay
	role       string
	line       *proxy.Proxy
	adminFlags []string
	relayFlags []string
	undo       []func() // ends what the scene has blocked
}

// installation describes a stage.
type installation struct {
	connector bool
	polling   bool
	schema    string   // statements that precede init; PUB is the publication's name
	keys      []string // of the connector
	afterInit string   // further statements
	brokers   []string // nil: the shared ones
}

// newStage installs walpost. Polling reads outbox_events, and a slot each tenant_*.outbox.
func newStage(t *testing.T, in installation) *stage {
	t.Helper()
	s := &stage{tenants: newTenants(t, kafkaMajor), role: testkit.Unique("relay")}
	if in.brokers != nil {
		s.brokers = in.brokers
		s.createTopic("order")
	}
	s.exec("create role " + s.role + " login replication")
	if in.schema != "" {
		s.statements(in.schema)
	}
	install := []string{"init", "--grant-relay", s.role}
	if in.polling {
		s.polled = true
		install = append(install, "--create-table")
	}
	flagsOf := func(o *outbox) []string {
		switch of := (&tenants{outbox: o}); {
		case in.polling:
			return o.flags()
		case in.connector:
			return of.connector("filtered", in.keys...)
		default:
			return of.own()
		}
	}
	s.adminFlags = flagsOf(s.outbox)
	s.command(0, s.adminFlags, install...)
	if in.afterInit != "" {
		s.statements(in.afterInit)
	}
	via, line := s.asRole(s.role).viaProxy()
	s.line = line
	s.relayFlags = append(flagsOf(via), "--max-event-bytes", "1MiB")
	t.Cleanup(s.unblock)
	return s
}

// startRelay starts a relay, and waits until it has published three more events.
func (s *stage) startRelay(flags ...string) {
	s.t.Helper()
	s.r = s.startDebezium([]string{"run", "--poll-interval", "1s"}, slices.Concat(s.relayFlags, flags))
	s.r.awaitReady()
	s.writeEvents()
	s.awaitCount("order", s.events)
}

// writeEvents writes three events to the first outbox table.
func (s *stage) writeEvents() {
	s.t.Helper()
	if !s.polled {
		s.write("tenant_a")
		return
	}
	s.insertMany("order", s.events+1, 3, 1)
	s.events += 3
}

// writeOversized writes a row that goes to the quarantine, in parts.
func (s *stage) writeOversized(size int) {
	s.t.Helper()
	if s.polled {
		s.insertLarge("order", "oversized", 0, size)
		return
	}
	s.exec(`insert into tenant_a.outbox (aggregatetype, aggregateid, type, payload) values ('order', 'oversized', 'Created', to_json(repeat('x', $1)))`, size)
}

// addTenant creates and publishes a table, as a migration would.
func (s *stage) addTenant(schema string) {
	s.t.Helper()
	s.exec("begin")
	s.create(schema)
	s.statements("alter publication PUB add table " + schema + ".outbox; grant usage on schema " + schema + " to " + s.role +
		"; grant select on " + schema + ".outbox to " + s.role + "; commit")
}

// hold runs a statement in a transaction that stays open until the scene ends.
func (s *stage) hold(sql string) {
	s.t.Helper()
	migration := testkit.Connect(s.t, s.dsn)
	testkit.ExecOn(s.t, migration, "begin; "+sql)
	s.undo = append(s.undo, func() { _ = migration.PgConn().Conn().Close() })
}

// alterRole changes the relay's role until the scene ends.
func (s *stage) alterRole(change string) {
	s.t.Helper()
	s.exec("alter role " + s.role + " " + change)
	s.undo = append(s.undo, func() { execAfter(s.t, s.dsn, "alter role "+s.role+" login connection limit -1") })
}

// hangLogins leaves the relay's new connections unanswered until the scene ends.
func (s *stage) hangLogins() {
	s.t.Helper()
	_, silent := s.viaProxy()
	silent.Stall()
	s.line.Route(func(int) string { return silent.Addr() })
	s.undo = append(s.undo, func() { s.line.Route(nil) })
}

// relaySessions selects the ordinary sessions of a role. Only the store's has a host in its name.
const relaySessions = `from pg_stat_activity where usename = $1 and backend_type = 'client backend' and (application_name like '%@%') = $2`

// loseMonitor ends the relay's ordinary sessions, except the store's.
func (s *stage) loseMonitor() {
	s.t.Helper()
	s.exec(`select pg_terminate_backend(pid, 10000) `+relaySessions, s.role, false)
}

// freezeStore stops the backend of the store's connection until the scene ends.
func (s *stage) freezeStore() {
	s.t.Helper()
	pid := query[int](s.outbox, `select pid `+relaySessions, s.role, true)
	must.OK(s.t, syscall.Kill(pid, syscall.SIGSTOP))
	s.undo = append(s.undo, func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
}

func (s *stage) unblock() {
	for _, undo := range s.undo {
		undo()
	}
	s.undo = nil
}

func (s *stage) allArrived() bool {
	return topic.Has(s.t.Context(), s.brokers, s.topic("order"), s.events)
}

// unready returns the reason of /readyz, or the zero code if the relay is ready.
func (s *stage) unready() health.Code {
	s.t.Helper()
	if code, body := s.r.readyz(""); code != http.StatusOK {
		return health.ParseCode(body.Reason)
	}
	return health.Code{}
}

// statusReports reports whether "walpost status" finds a fault without asking the relay, as on another machine.
func (s *stage) statusReports(code health.Code) bool {
	s.t.Helper()
	stdout, stderr, exit := s.runPlain(append([]string{"status", "-o", "json", "--admin-listen", "off"}, s.adminFlags...)...)
	if stdout == "" { // a locked table can keep it from reporting anything else
		return code == health.TableLocked && exit == 1 && strings.Contains(stderr, pgerrcode.LockNotAvailable)
	}
	var report struct{ Findings []health.Finding }
	must.OK(s.t, json.Unmarshal([]byte(stdout), &report))
	return exit != 0 && slices.ContainsFunc(report.Findings, func(f health.Finding) bool { return f.Code == code })
}
