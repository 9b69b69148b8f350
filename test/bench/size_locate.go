package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/testkit/topic"
)

// measureLocate adds the sheet and the floors of locate, with all events in both the table and the topic.
func (r *rig) measureLocate(ctx context.Context, events int, report *Result) error {
	o := &largeOutbox{rig: r, name: "bench_locate", noteBytes: 30, flags: []string{"--snapshot", "initial"}}
	defer o.closeRelay()
	if err := o.create(ctx, o.loadRows(events, time.Now().Add(-20*time.Hour), 19*time.Hour)); err != nil {
		return err
	}
	if err := inOrder(o.install(), o.launchRelay(), o.awaitOffsets(events), o.command("drain"), o.stopRelay)(ctx); err != nil {
		return err
	}
	var id string
	if err := r.sql.QueryRow(ctx, "select event_id::text from outbox_events limit 1").Scan(&id); err != nil {
		return err
	}
	deleteRow := r.execute("delete from outbox_events where event_id = '" + id + "'")
	size := number(float64(events), 0) + " events"
	sheet := newSheet("locate", colTables, colJobSeconds, colMemory, colAnonymous)
	for _, j := range []sizeJob{
		{name: "locate --aggregate", limit: oneScan, run: o.locate(eventsPerAggregate, "--aggregate", "order/77")},
		{name: "locate --event", limit: noScan, run: o.locate(1, "--event", id)},
		{name: "locate --event, row deleted", limit: noScan, prepare: deleteRow, run: o.locate(1, "--event", id)},
	} {
		v, err := o.measureJob(ctx, j)
		if err != nil {
			return fmt.Errorf("%s: %w", j.name, err)
		}
		sheet.add(size, j.name, v)
		name := size + ", " + j.name
		report.Floors = append(report.Floors,
			Floor{Name: name, Limit: j.limit, Unit: " tables", Value: once(v[colTables])},
			Floor{Name: name + ": peak RSS", Limit: chartMemoryMiB, Unit: " MiB", Value: once(v[colMemory] * 1e6 / (1 << 20))})
	}
	report.Sheets = append(report.Sheets, sheet)
	return errors.Join(o.dropSlot(ctx), topic.Delete(ctx, r.cluster.Addr(), o.name))
}

// locate runs that command, which must find so many events, all of them published.
func (o *largeOutbox) locate(want int, flag, value string) step {
	return func(ctx context.Context) error {
		out, err := o.output(ctx, "locate", flag, value, "-o", "json")
		if err != nil {
			return err
		}
		var found struct{ Events []json.RawMessage }
		if err := json.Unmarshal(out, &found); err != nil {
			return err
		}
		if len(found.Events) != want {
			return fmt.Errorf("found %d events, want %d", len(found.Events), want)
		}
		return nil
	}
}
