package recipes

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// startStandby starts a standby of the shop's server.
func (s *shop) startStandby(o pgserver.StandbyOptions) *pgserver.Server {
	s.t.Helper()
	standby, err := s.server.Standby(s.t.Context(), o)
	must.OK(s.t, err)
	s.t.Cleanup(func() { must.OK(s.t, standby.Close()) })
	return standby
}

// dsnFlag returns a --dsn flag that lists several servers for the relay's role, with an optional parameter.
func (s *shop) dsnFlag(parameter string, servers ...*pgserver.Server) string {
	var hosts []string
	for _, server := range servers {
		hosts = append(hosts, server.Addr())
	}
	dsn := fmt.Sprintf("postgres://%s@%s/%s?sslmode=disable&%s", relayRole, strings.Join(hosts, ","), s.database, parameter)
	return " --dsn '" + strings.TrimSuffix(dsn, "&") + "'"
}

// startClone returns a shop on a copy of the server's disk. It has the same configuration, but no relay or writers yet.
func (s *shop) startClone() *shop {
	s.t.Helper()
	disk, err := s.server.Snapshot(s.t.Context())
	must.OK(s.t, err)
	clone := *s
	clone.server = testkit.PrivatePostgres(s.t, pgserver.Options{Major: s.server.Major(), FsyncOff: true, Data: disk.Data()})
	clone.app = newApplication(&clone)
	clone.env = maps.Clone(s.env)
	clone.env["WALPOST_ADMIN_LISTEN"] = "127.0.0.1:0"
	return &clone
}

// dumpToNewServer restores a dump of the database on a new server with the same roles, and directs later commands there.
func (s *shop) dumpToNewServer(dumpFlags string) {
	s.t.Helper()
	s.sh(adminRole, `pg_dump --create --file shop.sql `+dumpFlags+` "$WALPOST_DSN"`)
	roles := query[[]string](s, adminRole, `
		select array_agg(format('create role %I login %s', rolname, case when rolreplication then 'replication' end))
		from pg_roles where rolcanlogin and not rolsuper`)
	s.server = testkit.PrivatePostgres(s.t, pgserver.Options{Major: s.server.Major(), FsyncOff: true, FreshIdentity: true})
	testkit.Exec(s.t, s.server.DSN("postgres"), roles...)
	s.sh(adminRole, "psql -qX -v ON_ERROR_STOP=1 -o /dev/null -f shop.sql '"+s.server.DSN("postgres")+"'")
}

// runPgUpgrade stops the server, and starts it as another major version.
func (s *shop) runPgUpgrade(major int) {
	s.t.Helper()
	ctx := s.t.Context()
	from, err := pgserver.UpgradeBinaries(ctx, s.server.Major(), s.t.Logf)
	must.OK(s.t, err)
	to, err := pgserver.UpgradeBinaries(ctx, major, s.t.Logf)
	must.OK(s.t, err)
	must.OK(s.t, s.server.Stop(ctx, pgserver.Fast))
	must.OK(s.t, s.server.Upgrade(ctx, from, to))
}

// drainAndStop stops the writers, runs a step's drain command, and stops the relay.
func (s *shop) drainAndStop(step manual.Section) {
	s.t.Helper()
	s.app.stop()
	s.sh(relayRole, step.Inline("walpost drain"))
	s.stopRelay()
}

// awaitRecordOf waits until the topic has an event.
func (s *shop) awaitRecordOf(topicName, event string) {
	s.t.Helper()
	testkit.Await(s.t, "the record of "+event, func() bool { return s.hasRecordOf(topicName, event) })
}

// hasRecordOf reports whether the topic has an event.
func (s *shop) hasRecordOf(topicName, event string) bool {
	s.t.Helper()
	return slices.ContainsFunc(testkit.ReadAll(s.t, s.kafka.Addr(), topicName), func(record topic.Record) bool {
		id, _ := record.Header("id")
		return string(id) == event
	})
}

// awaitDroppedAsStale waits until the consumer reports an event as stale, and exempts it from the final check.
func (s *shop) awaitDroppedAsStale(event string) {
	s.t.Helper()
	s.awaitTrue(consumerRole, `select exists (select from consumer_failures where reason = 'stale' and example_id = $1)`, event)
	s.app.forget(event)
}
