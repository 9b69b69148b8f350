package retention

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// write writes rows of one aggregate in one transaction.
func (p *place) write(aggregateType, id string, rows int) {
	p.t.Helper()
	p.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), $1, $2, 'Created', '{}', now() from generate_series(1, $3::int)`, aggregateType, id, rows)
}

// TestErasure checks the plan, the deletion, the ledger and the remaining rows.
func TestErasure(t *testing.T) {
	t.Parallel()
	const kind, id = `it's/a\type`, `4"2/'%$1`
	for name, test := range map[string]struct {
		prepare func(*place)
		want    map[Kept]int64
	}{
		"young rows, more than one step": {func(p *place) {
			p.write(kind, id, 6000)
			p.write(kind, id+" ", 1)
			p.write("other", id, 1)
			p.published()
		}, map[Kept]int64{deletable: 6000}},
		"unpublished": {func(p *place) {
			p.write(kind, id, 2)
			p.write(kind, "other", 1)
			p.published()
			p.write(kind, id, 3)
		}, map[Kept]int64{deletable: 2, Unpublished: 3}},
		"held": {func(p *place) {
			p.write(kind, id, 2)
			p.write(kind, "other", 1)
			p.published()
			_, err := checkpoint.AddRetentionHold(p.t.Context(), p.conn, checkpoint.RetentionHold{AggregateType: kind, Aggregate: id})
			must.OK(p.t, err)
		}, map[Kept]int64{Held: 2}},
		"the last transaction, which the relay does not name": {func(p *place) {
			p.write(kind, id, 2)
			p.write(kind, id, 1)
			p.published()
			p.exec(`update walpost.checkpoint set last_transactions = '{}', last_rows = '{}'`)
		}, map[Kept]int64{deletable: 2, Last: 1}},
		"another aggregate is last": {func(p *place) {
			p.write(kind, id, 2)
			p.write(kind, "other", 1)
			p.published()
			p.exec(`update walpost.checkpoint set last_transactions = '{}', last_rows = '{}'`)
		}, map[Kept]int64{deletable: 2}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlace(t, 0)
			p.exec(`alter table outbox_events drop constraint outbox_events_aggregate_type_check`)
			p.old("expired", 3)
			test.prepare(p)
			const totalSQL = `select (select count(*) from outbox_events), (select coalesce(sum(events), 0)::bigint from walpost.cleaned)`
			var before, after, inLedger int64
			must.OK(t, p.conn.QueryRow(t.Context(), totalSQL).Scan(&before, &inLedger))
			tables := p.tables()
			tables[0].LimitToAggregate(kind, id)
			for _, plan := range []bool{true, false} {
				results, err := p.sweeper(plan).Sweep(t.Context(), tables)
				must.OK(t, err)
				if diff := cmp.Diff(test.want, counts(results[0])); diff != "" {
					t.Errorf("plan %t (-want +got):\n%s", plan, diff)
				}
			}
			must.OK(t, p.conn.QueryRow(t.Context(), totalSQL).Scan(&after, &inLedger))
			if want := test.want[deletable]; before-after != want || inLedger != want {
				t.Errorf("%d rows are deleted and %d in the ledger, want %d", before-after, inLedger, want)
			}
		})
	}
}

// TestErasureComparesText uses the bigint column seq as the aggregate's id.
func TestErasureComparesText(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 3)
	p.old("user", 1)
	p.published()
	for id, want := range map[string]int64{"2": 1, "02": 0, "two": 0} {
		tables := p.tables()
		tables[0].AggregateID = "seq"
		tables[0].LimitToAggregate("order", id)
		results, err := p.sweeper(true).Sweep(t.Context(), tables)
		must.OK(t, err)
		if results[0].Deleted.Rows != want {
			t.Errorf("the id %q selects %d rows, want %d", id, results[0].Deleted.Rows, want)
		}
	}
}

func TestErasureNeedsAnIDColumn(t *testing.T) {
	t.Parallel()
	table := Table{Def: &catalog.Definition{}, AggregateType: "type"}
	table.LimitToAggregate("order", "42")
	if table.Refused == nil {
		t.Error("the table is not refused")
	}
}
