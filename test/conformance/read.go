package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// records reads back what Kafka holds of the scenario.
func (r *rig) records(ctx context.Context) ([]record, error) {
	var all []record
	for name, kind := range r.kinds {
		found, err := topic.Read(ctx, r.kafka(), r.topic(name))
		if err != nil {
			return nil, err
		}
		for i := range found {
			id, _ := found[i].Header("id")
			all = append(all, record{id: strings.Trim(string(id), `"`), kind: kind, partition: found[i].Partition})
		}
	}
	return all, nil
}

// awaitCount waits until a topic has so many records.
func (r *rig) awaitCount(ctx context.Context, name string, n int) error {
	return r.await(ctx, fmt.Sprintf("%d records of type %s", n, name), func() (bool, error) {
		found, err := topic.Count(ctx, r.kafka(), r.topic(name))
		return found >= int64(n), err
	})
}

// awaitAll waits until as many records are there as events were written.
func (r *rig) awaitAll(ctx context.Context) error {
	return r.await(ctx, fmt.Sprintf("%d records", r.ledger.len()), func() (bool, error) {
		var sum int64
		for name := range r.kinds {
			n, err := topic.Count(ctx, r.kafka(), r.topic(name))
			if err != nil {
				return false, err
			}
			sum += n
		}
		return sum >= int64(r.ledger.len()), nil
	})
}

// notYet finds the position confirmed above the first of some events, none of
// which Kafka has.
func (r *rig) notYet(what string, events []event) {
	first := events[0]
	for _, e := range events {
		if e.after < first.after {
			first = e
		}
	}
	if at := r.recorder.confirmed(); at >= first.after {
		r.found.early = append(r.found.early, fmt.Sprintf("%s: confirmed %s, above the undelivered commit that ended at %s", what, lsn(at), lsn(first.after)))
	}
}

// settle writes one more event to each topic and waits until they come; then
// everything before them has come or will not.
//
// If a relay is past where the server is, nothing comes until the WAL has grown;
// so later attempts make it grow.
func (r *rig) settle(ctx context.Context) error {
	deadline := time.Now().Add(r.kit.patience)
	wait := 5 * time.Second
	for {
		var last []event
		for name := range r.kinds {
			e := r.rows(name, 1, 1)
			e[0].key = "last"
			wrote, err := r.writeSoon(ctx, e)
			if err != nil {
				return err
			}
			last = append(last, wrote...)
		}
		until := time.Now().Add(min(wait, max(time.Until(deadline), time.Second)))
		for time.Now().Before(until) {
			records, err := r.records(ctx)
			if err != nil {
				return err
			}
			if contains(records, last) {
				return nil
			}
			if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
				return err
			}
		}
		if time.Now().After(deadline) {
			return nil // the judge sees what is missing
		}
		wait *= 2
		if err := r.exec(ctx, `select pg_switch_wal()`); err != nil {
			return err
		}
	}
}

// writeSoon writes as soon as the server takes it.
func (r *rig) writeSoon(ctx context.Context, events []event) (wrote []event, err error) {
	err = r.await(ctx, "the server to take a row", func() (bool, error) {
		wrote, err = r.write(ctx, events)
		return err == nil, err
	})
	return wrote, err
}

func contains(records []record, events []event) bool {
	there := make(map[string]bool, len(records))
	for _, r := range records {
		there[r.id] = true
	}
	for _, e := range events {
		if !there[e.id] {
			return false
		}
	}
	return true
}
