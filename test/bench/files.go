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

// files compares the two builds with each connector file, on one table and on 100 partitions.
func (r *rig) files(ctx context.Context, opt options) (*Report, error) {
	var relays []string
	for _, f := range formats {
		relays = append(relays, f.walpost, f.otherName())
	}
	if opt.warmUp > 0 {
		if _, err := r.backlog(ctx, phase{"warmup", opt.warmUp, rowsPerTx, 1, []string{byText}}); err != nil {
			return nil, err
		}
	}
	report := &Report{}
	for _, layout := range []struct{ name, sql string }{{"table", ""}, {"partitions", partitionOutboxSQL}} {
		if err := r.exec(ctx, layout.sql); err != nil {
			return nil, err
		}
		drains, err := r.backlog(ctx, phase{layout.name, opt.events, rowsPerTx, opt.runs, relays})
		if err != nil {
			return nil, err
		}
		for _, f := range formats {
			paired := pairDrains(drains, layout.name, f.walpost, f.otherName())
			paired.Phase = fmt.Sprintf("%s, %s", layout.name, f.walpost)
			report.Other = append(report.Other, paired)
			report.Floors = append(report.Floors, Floor{Name: paired.Phase + ": CPU against the other build", Limit: 1.05, Value: &paired.CPU.Mean})
		}
	}
	return report, nil
}
