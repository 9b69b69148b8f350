package e2e

import (
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestTwoKillsInOneBacklog checks that the checkpoint's offsets follow a backlog, also after a kill has left records
// that never come again. Every event has a key of its own.
func TestTwoKillsInOneBacklog(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	const perRelay, rows = 20_000, 45_000
	const mostScanned = 7000 // a full buffer
	for _, source := range []string{"slot", "poll", "connector"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			o, args, insert := backlogOutbox(t, source)
			args = slices.Concat([]string{"run", "--admin-listen", "127.0.0.1:0", "--log-format", "json", "--in-flight-bytes", "1MiB"}, args)
			start := func(env ...string) *relay { return o.startCommand(failpoints(t), nil, env, args...) }
			r := start()
			r.awaitReady()
			insert(1)
			r.awaitPublished(100)
			r.stop()
			for n := 101; n < rows; n += 100 {
				insert(n)
			}

			for kill := 1; kill <= 2; kill++ {
				r = start(stallAt(perRelay))
				r.awaitSaid("relay.in-transaction")
				testkit.Await(t, "offsets and producers that follow the backlog", func() bool {
					return query[bool](o, `select sum(log_offset) >= $2 and bool_and(producers <> '{}')
						from walpost.checkpoint_offset o join walpost.checkpoint using (slot) where o.topic = $1`, o.topic("order"), kill*perRelay-mostScanned)
				})
				r.kill()
				// The slot is usually ahead of the offsets at a kill, but the stall has let them catch up.
				o.exec(`update walpost.checkpoint_offset set log_offset = greatest(log_offset - 100, 0)`)
			}
			r = start()
			o.awaitConfirmed()
			r.stop()
			o.noRepeats("order", rows)
			scanned, err := strconv.Atoi(regexp.MustCompile(`"known_events":(\d+)`).FindStringSubmatch(r.logText())[1])
			must.OK(t, err)
			if scanned == 0 || scanned > perRelay/2 {
				t.Errorf("the last relay scanned %d events, want 1 to %d", scanned, perRelay/2)
			}
		})
	}
}

// backlogOutbox returns an outbox, its relay's arguments, and a function that commits 100 events from n on.
func backlogOutbox(t *testing.T, source string) (o *outbox, args []string, insert func(n int)) {
	const keys = 1 << 30
	if source == "connector" {
		o = connectorOutbox(t, 0)
		connector, worker := o.connectorFiles(nil)
		return o, []string{"--debezium", connector, "--worker", worker}, func(n int) { o.debeziumRows(n, 100, keys) }
	}
	o = outboxOf(t, source)
	o.createTopic("order")
	return o, o.flags(), func(n int) { o.insertMany("order", n, 100, keys) }
}
