package checkpoint_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const manyEvents = 6000

// withWrongStatistics runs a test on quarantines with many events. A quarantine grows from nothing to very many events within
// a minute, so the server plans with numbers that are far off.
func withWrongStatistics(t *testing.T, test func(*quarantine)) {
	fill := func(topic, state string, n int) string {
		return fmt.Sprintf(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
			select 'orders', '%s', '0/10', n, gen_random_uuid(), '', null, n::text, 'outbox', '%s', -1, (n %% 6)::text::bytea, 'v', false, '[]', now() from generate_series(1, %d) n`, state, topic, n)
	}
	const analyze = `analyze walpost.quarantine`
	others, waiting := fill("other", "behind", manyEvents/2), fill("t", "topic", manyEvents/2)
	for name, statements := range map[string][]string{
		"none":               {others, waiting},
		"of an empty one":    {`vacuum analyze walpost.quarantine`, others, waiting},
		"of a few":           {fill("other", "behind", 5), analyze, others, waiting},
		"of the others":      {others, analyze, waiting},
		"of those that wait": {waiting, analyze, others},
		"of published ones":  {fill("t", "published", manyEvents/2), analyze, others, waiting},
		"of deleted ones":    {fill("t", "published", manyEvents), "delete from walpost.quarantine", analyze, others, waiting},
		"true":               {others, waiting, analyze},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := newQuarantine(t)
			testkit.Exec(t, q.dsn, append([]string{`alter table walpost.quarantine set (autovacuum_enabled = off)`}, statements...)...)
			test(q)
		})
	}
}

// heldKeys are the keys that have events there.
func heldKeys() []checkpoint.Group {
	keys := make([]checkpoint.Group, 6)
	for i := range keys {
		keys[i] = checkpoint.Group{Topic: "other", Key: fmt.Append(nil, i)}
	}
	return keys
}

// planNode is a step of a statement, as the server has run it.
type planNode struct {
	Rows       float64    `json:"Actual Rows"`
	Loops      float64    `json:"Actual Loops"`
	Filtered   float64    `json:"Rows Removed by Filter"`
	JoinFilter float64    `json:"Rows Removed by Join Filter"`
	Plans      []planNode `json:"Plans"`
}

// mostRows is how many rows the busiest step has looked at.
func (n *planNode) mostRows() float64 {
	most := (n.Rows + n.Filtered + n.JoinFilter) * n.Loops
	for i := range n.Plans {
		most = max(most, n.Plans[i].mostRows())
	}
	return most
}

// explained is a configuration whose connections fail the test when a step of a statement looks at more than so many rows.
func explained(t *testing.T, dsn string, most float64) *pgx.ConnConfig {
	t.Helper()
	cfg, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	cfg.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	maps.Copy(cfg.RuntimeParams, map[string]string{
		"session_preload_libraries": "auto_explain", "auto_explain.log_min_duration": "0", "auto_explain.log_analyze": "on",
		"auto_explain.log_timing": "off", "auto_explain.log_format": "json", "auto_explain.log_level": "notice", "auto_explain.log_parameter_max_length": "0",
	})
	seen := 0
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		var ran struct {
			Query string `json:"Query Text"`
			Plan  planNode
		}
		if _, plan, is := strings.Cut(n.Message, "plan:"); is {
			must.OK(t, json.Unmarshal([]byte(plan), &ran))
			if seen++; ran.Plan.mostRows() > most {
				t.Errorf("a step has looked at %.0f rows: %s", ran.Plan.mostRows(), strings.Join(strings.Fields(ran.Query), " "))
			}
		}
	}
	t.Cleanup(func() {
		if seen == 0 {
			t.Error("the server has explained no statement")
		}
	})
	return cfg
}

// TestNoStatementIsQuadratic: all that a relay and an operator do with many events looks at each only a few times. A start that cannot read the quarantine
// in time publishes nothing.
func TestNoStatementIsQuadratic(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	withWrongStatistics(t, func(q *quarantine) {
		t, ctx := q.T, q.Context()
		cfg := explained(t, q.dsn, 10*manyEvents)
		q.Store = checkpoint.NewStore(cfg, "orders", "walpost/test")
		defer q.Close(ctx)
		claim(t, q.Store, "second")
		operator, err := pgx.ConnectConfig(ctx, cfg)
		must.OK(t, err)
		defer operator.Close(ctx)
		ok := func(_ any, err error) { t.Helper(); must.OK(t, err) }

		for _, groups := range [][]checkpoint.Group{{topicT}, heldKeys()} {
			list, _ := q.releaseAll(500, groups...)
			q.same("being released", 500, len(q.known().Releasing))
			must.OK(t, q.Unreleased(ctx, idsOf(list), 0))
			list, _ = q.releaseAll(500, groups...)
			must.OK(t, q.NotTried(ctx, idsOf(list), 0, failureWith("no leader")))
			list, _ = q.releaseAll(500, groups...)
			must.OK(t, q.Published(ctx, idsOf(list), "published"))
			list, _ = q.releaseAll(500, groups...)
			for i := range list {
				list[i].State, list[i].Reason, list[i].Key = checkpoint.StateRefused, "partition_unavailable", fmt.Append(nil, "key ", i)
			}
			must.OK(t, q.Keep(ctx, list))
		}
		// The table gives events once more, and then the stream does.
		for _, commit := range []pglogrepl.LSN{0, 8} {
			var again []checkpoint.Quarantined
			for i, o := range q.known().Open[:500] {
				again = append(again, checkpoint.Quarantined{State: checkpoint.StateTopic, Topic: "t", Key: []byte("1"), Commit: commit, Ordinal: uint32(i), Digest: o.Digest, There: o.ID * int64(i%2)})
			}
			must.OK(t, q.Keep(ctx, again))
		}
		must.OK(t, errors.Join(q.Reorder(ctx), q.Orphans(ctx), q.TryAgain(ctx, "t", 0), q.Forget(ctx)))
		var overtaken []checkpoint.Overtaken
		for _, o := range q.known().Open[:500] {
			overtaken = append(overtaken, checkpoint.Overtaken{ID: o.ID})
		}
		ok(q.NoteOvertaken(ctx, overtaken))
		ok(q.WithoutEntry(ctx, slices.Repeat([][]byte{[]byte("0")}, 500)))
		ok(q.Due(ctx))
		ok(q.HeldKeys(ctx, "t"))
		ok(q.Quarantine(ctx))

		numbers, err := checkpoint.Retry(ctx, operator, "orders", checkpoint.Selection{})
		must.OK(t, err)
		ok(checkpoint.OutcomeOf(ctx, operator, "orders", numbers))
		ok(checkpoint.Releasing(ctx, operator, "orders"))
		list, err := checkpoint.ListQuarantined(ctx, operator, "orders", checkpoint.Selection{}, 500)
		must.OK(t, err)
		var moved []checkpoint.Replacement
		for _, one := range list {
			moved = append(moved, checkpoint.Replacement{Quarantined: one, SameValue: true})
		}
		ok(checkpoint.Replace(ctx, operator, "orders", moved, "a test"))
		ok(checkpoint.Discard(ctx, operator, "orders", checkpoint.Selection{}, "a test"))
	})
}

// TestReleaseReadsOnlyItsEvents: one release of a large retry does not read the whole quarantine, although that has no statistics.
func TestReleaseReadsOnlyItsEvents(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	const events = 30_000
	q := newQuarantine(t)
	testkit.Exec(t, q.dsn, `alter table walpost.quarantine set (autovacuum_enabled = off)`, fmt.Sprintf(`
		insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time, retry_at)
		select 'orders', 'refused', '0/10', n, gen_random_uuid(), '', jsonb_build_object('text', repeat('x', 600)), n::text, 'outbox', 't', -1, n::text::bytea, 'v', false, '[]', now(), 'epoch'
		  from generate_series(1, %d) n`, events))
	q.Store = checkpoint.NewStore(explained(t, q.dsn, events/2), "orders", "walpost/test")
	defer q.Close(t.Context())
	claim(t, q.Store, "second")
	due, err := q.Due(t.Context())
	must.OK(t, err)
	list, _ := q.releaseAll(500, due[:200]...)
	q.same("released", 200, len(list))
	must.OK(t, q.Published(t.Context(), idsOf(list), "published"))
}
