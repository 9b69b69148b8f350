package checkpoint_test

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestReleaseWithWrongStatistics: the quarantine grows from nothing to very many events within a minute, so the server plans
// with numbers that are far off. Still a release reads each row only a few times.
func TestReleaseWithWrongStatistics(t *testing.T) {
	t.Parallel()
	const events = 6000
	fill := func(topic, state string, n int) string {
		return fmt.Sprintf(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, detail, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
			select 'orders', '%s', '0/10', n, gen_random_uuid(), '', '', n::text, 'outbox', '%s', -1, (n %% 6)::text::bytea, 'v', false, '[]', now() from generate_series(1, %d) n`, state, topic, n)
	}
	const analyze = `analyze walpost.quarantine`
	others, waiting := fill("other", "behind", events/2), fill("t", "topic", events/2)
	for name, statements := range map[string][]string{
		"none":               {others, waiting},
		"of an empty one":    {`vacuum analyze walpost.quarantine`, others, waiting},
		"of a few":           {fill("other", "behind", 5), analyze, others, waiting},
		"of the others":      {others, analyze, waiting},
		"of those that wait": {waiting, analyze, others},
		"true":               {others, waiting, analyze},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := newQuarantine(t)
			conn := testkit.Connect(t, q.dsn)
			testkit.ExecOn(t, conn, `alter table walpost.quarantine set (autovacuum_enabled = off)`)
			for _, sql := range statements {
				testkit.ExecOn(t, conn, sql)
			}
			keys := make([]checkpoint.Group, 6)
			for i := range keys {
				keys[i] = checkpoint.Group{Topic: "other", Key: fmt.Append(nil, i)}
			}
			for _, groups := range [][]checkpoint.Group{{topicT}, keys} {
				list, _ := q.releaseAll(1000, groups...)
				ids := make([]int64, len(list))
				for i := range list {
					ids[i] = list[i].ID
				}
				q.same("released", 1000, len(ids))
				must.OK(t, q.Published(t.Context(), ids, "published"))
			}
			q.Close(t.Context())
			var read, changed int
			testkit.Await(t, "the server's count", func() bool { // a session adds to it when it ends
				must.OK(t, conn.QueryRow(t.Context(), `select seq_tup_read + (select sum(idx_tup_read) from pg_stat_user_indexes i where i.relid = t.relid)::bigint, n_tup_upd + n_tup_del
					from pg_stat_user_tables t where relid = 'walpost.quarantine'::regclass`).Scan(&read, &changed))
				return changed >= 2000
			})
			t.Log(read)
			if read > 50*events {
				t.Errorf("%d rows were read to release 2,000 of %d", read, events)
			}
		})
	}
}
