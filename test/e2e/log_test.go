package e2e

import (
	"os/signal"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestLogClosed: the process that reads the log has ended. The relay goes on. It stops softly when
// its terminal is closed, too.
func TestLogClosed(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	r := o.start()
	r.awaitReady()
	must.OK(t, r.CloseStderr())
	for n := range 3 {
		o.exec(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1`, o.slot)
		o.insertMany("order", 10*n+1, 10, 3)
		o.awaitCount("order", 10*n+10)
	}
	o.awaitConfirmed()
	end := syscall.SIGHUP
	if signal.Ignored(end) { // under nohup, also for the relay
		end = syscall.SIGTERM
	}
	r.signal(end)
	if code := r.wait(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	checkNumbers(t, o.read("order"), 30)
}
