package main

import (
	"context"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// point is one place on one axis along which cost may grow; everything that it
// does not name is as in the backlog.
type point struct {
	axis       string
	rows       int
	perTx      int
	aggregates int
	payload    int // bytes of the payload's note
	types      int // aggregate types, each of which has its topic
	partitions int // of each topic
	schemas    int // tenants, each with an outbox table; zero: there is one table
}

// points of -shapes. The rows are so many that the start does not count.
func points() []point {
	base := point{rows: 100_000, perTx: 100, aggregates: 10_000, payload: 40, types: 1, partitions: partitions}
	var list []point
	add := func(axis string, change func(*point, int), values ...int) {
		for _, v := range values {
			p := base
			change(&p, v)
			p.axis = fmt.Sprintf("%s %s", number(float64(v), 0), axis)
			list = append(list, p)
		}
	}
	add("rows", func(p *point, v int) { p.rows = v }, 50_000, 200_000, 800_000)
	add("rows per transaction", func(p *point, v int) { p.perTx = v; p.rows = max(p.rows, v) }, 1, 10, 1000, 100_000, 1_000_000)
	add("aggregates", func(p *point, v int) { p.aggregates = v; p.rows = max(p.rows, v) }, 1, 1000, 1_000_000)
	add("bytes of payload", func(p *point, v int) { p.payload = v; p.rows = min(p.rows, 400_000_000/v) }, 100, 1000, 10_000, 100_000)
	add("partitions", func(p *point, v int) { p.partitions = v }, 1, 48, 192)
	add("topics", func(p *point, v int) { p.types = v }, 10, 100, 1000)
	add("schemas", func(p *point, v int) { p.schemas = v }, 10, 100, 1000)
	return list
}

// benchShapes lets walpost drain a backlog at each point.
func benchShapes(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	sheet := newSheet("unless stated: 100,000 rows of about 300 bytes, 100 per transaction, 10,000 aggregates, one topic of 12 partitions",
		colWholeRate, colCPU, colAllocs, colMemory, colAnonymous)
	for i, p := range points() {
		v, err := r.grow(ctx, fmt.Sprintf("bench_shape_%d", i), p)
		if err != nil {
			return []*Sheet{sheet}, nil, fmt.Errorf("%s: %w", p.axis, err)
		}
		sheet.add(p.axis, number(float64(p.rows), 0)+" rows", v)
	}
	return []*Sheet{sheet}, nil, nil
}

func (r *rig) grow(ctx context.Context, name string, p point) (g values, err error) {
	var flags []string
	if p.schemas > 0 {
		if flags, err = r.createTenants(ctx, name, p.schemas); err != nil {
			return g, err
		}
	}
	if err := r.createSlot(ctx, name); err != nil {
		return g, err
	}
	if _, err := r.fillWith(ctx, p); err != nil {
		return g, err
	}
	// Topics by the aggregate type, so that one relay has all of them.
	for i := range p.types {
		if err := topic.Create(ctx, r.cluster.Addr(), topic.Spec{Name: fmt.Sprintf("%s.Bench%d", name, i), Partitions: p.partitions}); err != nil {
			return g, err
		}
	}
	w, err := r.startWalpostAt(ctx, r.pg.DSN(database), r.cluster.Addr(), name, name+".<aggregate_type>", flags...)
	if err != nil {
		return g, err
	}
	defer w.close()
	// The relay's own count: asking the broker for a thousand topics would take
	// longer than the drain.
	// Its status describes every table, so asking for it often would count as the relay's CPU.
	interval := max(20*time.Millisecond, time.Duration(p.schemas)*250*time.Microsecond)
	err = testkit.AwaitFor(ctx, patience, interval, "the end of the backlog", func() (bool, error) {
		status, err := w.status(ctx)
		if err != nil {
			return false, w.ended() // not listening yet
		}
		return status.Published.Events >= uint64(p.rows), w.ended()
	})
	if err != nil {
		return g, err
	}
	d := Drain{Rows: p.rows, Start: w.start, Last: time.Now()}
	if err := w.usage(&d); err != nil {
		return g, err
	}
	if err := w.count(ctx, &d); err != nil {
		return g, err
	}
	if err := w.stop(ctx); err != nil {
		return g, err
	}
	// Many topics go with the broker: to delete a thousand takes it minutes.
	if p.types <= 1 {
		if err := topic.Delete(ctx, r.cluster.Addr(), name+".Bench0"); err != nil {
			return g, err
		}
	}
	return d.values(), r.dropSlots(ctx, name)
}

// createTenants creates the schemas tenant_0 and following, and a publication of their outbox tables. Those of an earlier
// point stay. It returns the relay's flags.
func (r *rig) createTenants(ctx context.Context, name string, schemas int) ([]string, error) {
	statements := []string{"create publication " + name + " with (publish = 'insert')"}
	for i := range schemas {
		statements = append(statements,
			fmt.Sprintf("create schema if not exists tenant_%d; create table if not exists tenant_%[1]d.outbox_events (like outbox_events including all)", i),
			fmt.Sprintf("alter publication %s add table tenant_%d.outbox_events", name, i))
	}
	return []string{"--publication", name, "--table", "tenant_*.outbox_events"}, r.exec(ctx, statements...)
}
