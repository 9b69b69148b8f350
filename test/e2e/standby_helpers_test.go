package e2e

import (
	"net/url"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// viaHosts returns the outbox whose relay knows these addresses.
func (o *outbox) viaHosts(addresses ...string) *outbox {
	o.t.Helper()
	u, err := url.Parse(o.dsn)
	must.OK(o.t, err)
	u.Host = strings.Join(addresses, ",")
	other := *o
	other.dsn = u.String()
	return &other
}

// at returns the outbox on another server that has the same database.
func (o *outbox) at(server *pgserver.Server) *outbox {
	o.t.Helper()
	other := o.viaHosts(server.Addr())
	other.reconnect()
	return other
}

// failOver stops a server and promotes a copy of it. The old one is left stopped.
func failOver(t *testing.T, old *pgserver.Server) *pgserver.Server {
	t.Helper()
	must.OK(t, old.Stop(t.Context(), pgserver.Fast))
	newer := testkit.PrivatePostgres(t, pgserver.Options{Major: old.Major(), FsyncOff: true, Data: old.Dir(), Standby: true})
	must.OK(t, newer.Promote(t.Context()))
	return newer
}

func startAgain(t *testing.T, server *pgserver.Server) {
	t.Helper()
	must.OK(t, server.StartAgain(t.Context()))
}

func standbyOf(t *testing.T, primary *pgserver.Server, o pgserver.StandbyOptions) *pgserver.Server {
	t.Helper()
	standby, err := primary.Standby(t.Context(), o)
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, standby.Close()) })
	return standby
}

// onStandby is an outbox whose relay decodes on a standby.
func onStandby(t *testing.T, major int) (o, there *outbox, primary, standby *pgserver.Server) {
	t.Helper()
	primary = testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true})
	standby = standbyOf(t, primary, pgserver.StandbyOptions{})
	o = bareOutbox(t, primary.DSN("postgres"), testkit.Kafka(t).Addr())
	o.createTopic("order")
	return o, o.viaHosts(primary.Addr(), standby.Addr()).withParam("target_session_attrs", "standby"), primary, standby
}

// awaitSynced waits until the standby has a usable copy of the slot.
func awaitSynced(t *testing.T, o *outbox, standby *pgserver.Server) {
	t.Helper()
	there := testkit.Connect(t, standby.DSN("postgres"))
	testkit.Await(t, "the slot on the standby", func() bool {
		var usable bool
		err := there.QueryRow(t.Context(), `select synced and not temporary and invalidation_reason is null from pg_replication_slots where slot_name = $1`, o.slot).Scan(&usable)
		return err == nil && usable
	})
}
