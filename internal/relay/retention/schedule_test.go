package retention

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSpanIsDue lists the sweeps, one an hour, that visit a span whose contents never change.
func TestSpanIsDue(t *testing.T) {
	t.Parallel()
	start := time.Now()
	for name, test := range map[string]struct {
		keep time.Duration
		left contents
		want []int
	}{
		"once a day":            {72 * time.Hour, contents{}, []int{1, 25}},
		"reused space":          {9 * time.Hour, contents{}, []int{1, 11, 21}},
		"the oldest row":        {28 * time.Hour, contents{young: Count{Rows: 1, Oldest: start}}, []int{1, 25, 29}},
		"a legal hold":          {72 * time.Hour, contents{expired: map[Kept]Count{Held: {Rows: 1}}}, []int{1, 13, 25}},
		"waiting for the relay": {72 * time.Hour, contents{expired: map[Kept]Count{Unpublished: {Rows: 1}}}, []int{1, 2, 4, 8, 16, 28}},
	} {
		var schedule Schedule
		var s span
		var got []int
		for hour := 1; hour < 30; hour++ {
			if at := schedule.begin(nil, start.Add(time.Duration(hour)*time.Hour), test.keep); s.isDue(at) {
				s.recordVisit(at, test.left, false)
				got = append(got, hour)
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: visits %v, want %v", name, got, test.want)
		}
	}
}

// periodic sweeps a table that has one row in each block, with one schedule.
type periodic struct {
	*place
	*Sweeper
	condition string
}

func newPeriodic(t *testing.T) *periodic {
	p := &periodic{place: newPlace(t, 0)}
	p.Sweeper = p.sweeper(false)
	p.Schedule = &Schedule{}
	p.exec("alter table outbox_events set (fillfactor = 10, autovacuum_enabled = off), add pad text default repeat('x', 500)")
	return p
}

// write publishes rows. The checkpoint does not name the last one, so a sweep has to find it.
func (p *periodic) write(rows int, age string) {
	p.exec(insertOld, "order", rows, age)
	p.published()
	p.exec("update walpost.checkpoint set last_transactions = '{}', last_rows = '{}'")
}

// expect sweeps once, and checks the counts.
func (p *periodic) expect(want map[Kept]int64) *Result {
	p.t.Helper()
	tables := p.tables()
	tables[0].Condition = p.condition
	results, err := p.Sweep(p.t.Context(), tables)
	must.OK(p.t, err)
	if got := counts(results[0]); !maps.Equal(got, want) {
		p.t.Fatalf("counts %v, want %v", got, want)
	}
	return results[0]
}

// blocksRead returns how many of the table's blocks have been read so far.
func (p *periodic) blocksRead() (n int) {
	p.exec("select pg_stat_force_next_flush()")
	must.OK(p.t, p.conn.QueryRow(p.t.Context(), "select pg_stat_get_blocks_fetched('outbox_events'::regclass)").Scan(&n))
	return n
}

func TestSweepReadsWhatIsDue(t *testing.T) {
	t.Parallel()
	p := newPeriodic(t)
	if p.conn.PgConn().ParameterStatus("server_version") < "15" {
		t.Skip("statistics cannot be flushed")
	}
	within := func(blocks int, want map[Kept]int64) {
		t.Helper()
		before := p.blocksRead()
		p.expect(want)
		if read := p.blocksRead() - before; read > blocks {
			t.Errorf("%d blocks read, want at most %d", read, blocks)
		}
	}
	const rows = 10 * spanBlocks
	p.write(5, "20 hours")
	p.write(rows, "1 hour")
	within(rows+2*spanBlocks, map[Kept]int64{Young: rows + 5})
	within(0, map[Kept]int64{Young: rows + 5})
	p.write(1, "0")
	within(rows/50, map[Kept]int64{Young: rows + 6})
	p.Keep = 10 * time.Hour
	within(2*spanBlocks, map[Kept]int64{deletable: 5, Young: rows + 1})
	within(0, map[Kept]int64{Young: rows + 1})

	// A rewrite moves backdated rows to a span that is not due.
	p.write(8, "2 days")
	p.write(1, "0")
	p.exec("create index by_time on outbox_events (created_at); cluster outbox_events using by_time")
	p.expect(map[Kept]int64{deletable: 8, Young: rows + 2})
}

// TestBackdatedRowsInReusedSpace checks that once new rows have arrived expired, emptied spans are watched for more.
func TestBackdatedRowsInReusedSpace(t *testing.T) {
	t.Parallel()
	p := newPeriodic(t)
	p.expect(nil)
	for round := range int64(2) {
		p.write(2*spanBlocks, "2 days")
		p.write(1, "0")
		p.expect(map[Kept]int64{deletable: 2 * spanBlocks, Young: round + 1})
		p.published()
		p.exec("vacuum outbox_events")
	}
}

func TestScheduleAdvancesLastRow(t *testing.T) {
	t.Parallel()
	p := newPeriodic(t)
	p.write(spanBlocks, "1 hour")
	p.expect(map[Kept]int64{Young: spanBlocks})
	p.write(spanBlocks, "2 days")
	p.expect(map[Kept]int64{Young: spanBlocks, Last: spanBlocks})
	p.write(1, "3 days")
	p.expect(map[Kept]int64{Young: spanBlocks, deletable: spanBlocks, Last: 1})
}

func TestScheduleRetriesLockedAndBlockedRows(t *testing.T) {
	t.Parallel()
	p := newPeriodic(t)
	p.write(3, "2 days")
	p.write(1, "0")
	p.exec("update walpost.checkpoint set in_doubt = 'another relay runs'")
	for range 4 {
		p.expect(map[Kept]int64{Unpublished: 3, Young: 1})
	}
	p.exec("update walpost.checkpoint set in_doubt = default")
	other := testkit.Connect(t, p.dsn)
	testkit.ExecOn(t, other, "begin; select from outbox_events for update")
	p.expect(map[Kept]int64{Unpublished: 3, Young: 1})
	testkit.ExecOn(t, other, "rollback")
	p.expect(map[Kept]int64{deletable: 3, Young: 1})
}

func TestOneUnfinishedRowIsNoWarning(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for rows, want := range map[int64]bool{1: false, 100: true} {
		r := Result{Kept: map[Kept]*Count{Unfinished: {Rows: rows, Oldest: now, Newest: now}}, newestDeleted: now.Add(-time.Minute)}
		if got := r.ConditionWarning(); (got != nil) != want {
			t.Errorf("%d rows: %v", rows, got)
		}
	}
}

func TestConditionWarning(t *testing.T) {
	t.Parallel()
	p := newPeriodic(t)
	expect := func(warns bool, want map[Kept]int64) {
		t.Helper()
		if got := p.expect(want).ConditionWarning(); (got != nil) != warns {
			t.Errorf("warning: %v, want one: %t", got, warns)
		}
	}
	p.condition = "(t.aggregate_id <> '1')"
	p.write(3, "3 days")
	p.write(1, "0")
	expect(false, map[Kept]int64{deletable: 2, Unfinished: 1, Young: 1})
	expect(false, map[Kept]int64{Unfinished: 1, Young: 1})
	p.write(1, "2 days")
	p.write(1, "0")
	for range 2 {
		expect(true, map[Kept]int64{Unfinished: 2, Young: 2})
	}
}

// TestSteadyState writes and expires one span in each round, while vacuum frees the space for new rows.
func TestSteadyState(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	const kept, rounds = 10, 30
	p := newPeriodic(t)
	scans := 0
	p.pause = func(context.Context, time.Duration) error { scans++; return nil }
	var written []time.Time
	for round := range rounds {
		p.write(spanBlocks, "0")
		written = append(written, time.Now())
		p.exec("vacuum outbox_events")
		tables := p.tables()
		if round >= kept {
			p.Keep = time.Since(written[round-kept])
		}
		if round == rounds-10 {
			scans = 0
		}
		_, err := p.Sweep(t.Context(), tables)
		must.OK(t, err)
		var rows int
		must.OK(t, p.conn.QueryRow(t.Context(), "select count(*) from outbox_events").Scan(&rows))
		if rows > kept*spanBlocks {
			t.Fatalf("round %d leaves %d rows, want at most %d", round, rows, kept*spanBlocks)
		}
	}
	t.Logf("the last ten sweeps scanned %d spans", scans)
	if scans > 40 {
		t.Error("want at most 40")
	}
}
