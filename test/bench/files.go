package main

import (
	"context"
	"fmt"
)

// partitionOutboxSQL replaces the outbox with one of 100 partitions. The server describes the table again for each.
const partitionOutboxSQL = `
alter table outbox_events rename to unpartitioned;
create table outbox_events (like unpartitioned including defaults including identity) partition by hash (aggregate_id);
do $$ begin
  for i in 0 .. 99 loop
    execute format('create table outbox_%s partition of outbox_events for values with (modulus 100, remainder %1$s)', i);
  end loop;
end $$;
alter publication ` + publication + ` set table outbox_events`

// otherName returns the name of the drain in which the binary of -other runs the file.
func (f format) otherName() string { return "other build of " + f.walpost }

// benchFiles compares the two builds with each connector file, on one table and on 100 partitions.
func benchFiles(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	var relays []string
	for _, f := range formats {
		relays = append(relays, f.walpost, f.otherName())
	}
	means := newMeansSheet()
	var sheets []*Sheet
	var floors []Floor
	for _, layout := range []struct{ name, sql string }{{"table", ""}, {"partitions", partitionOutboxSQL}} {
		if err := r.exec(ctx, layout.sql); err != nil {
			return nil, nil, err
		}
		drains, err := r.backlog(ctx, phase{layout.name, r.opt.events, rowsPerTx, r.opt.runs, relays})
		if err != nil {
			return nil, nil, err
		}
		for _, f := range formats {
			compareBuilds(drains, means, layout.name, f.walpost, f.otherName())
			name := fmt.Sprintf("%s, %s: CPU against the other build", layout.name, f.walpost)
			floors = append(floors, Floor{Name: name, Limit: 1.05, Value: means.stat(layout.name, f.walpost, colCPUMean)})
		}
		sheets = append(sheets, drains)
	}
	return append(sheets, means), floors, nil
}
