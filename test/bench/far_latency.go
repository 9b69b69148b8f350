package main

import (
	"context"
	"slices"
	"time"
)

const farRate = 500 // commits a second

func (f *farBench) measureLatencies(ctx context.Context) error {
	links := f.links(phaseLatency)
	if len(links) == 0 || f.opt.latency == 0 {
		return nil
	}
	if f.opt.warmUp > 0 { // the last relay is Debezium, if it takes part
		if _, err := f.latencyOver(ctx, link{phaseLatency, 0, partitions}, f.relays[len(f.relays)-1], 2*latencyWarmUp); err != nil {
			return err
		}
	}
	for round := range f.opt.runs {
		for _, l := range links {
			for _, relay := range turns(round, f.relays) {
				v, err := f.latencyOver(ctx, l, relay, f.opt.latency)
				if err != nil {
					return err
				}
				f.latencies.add(l.String(), relay, v)
				f.say("latency at %v: %s: p50 %.1f ms, p99 %.1f ms", l, relay, v[colP50], v[colP99])
			}
		}
	}
	return nil
}

func (f *farBench) latencyOver(ctx context.Context, l link, relay string, window time.Duration) (v values, err error) {
	err = f.trial(ctx, l, f.createSlot, func(name string) error {
		v, err = f.withRelay(ctx, l, relay, name, func(w *walpost) (values, error) {
			written := 0
			for _, step := range []struct {
				eventType string
				duration  time.Duration
			}{
				{"Start", 100 * time.Millisecond},
				{"WarmUp", 500*time.Millisecond + 8*l.oneWay()}, // the relay opens its connections
				{name, window},
			} {
				load, err := f.load(ctx, step.eventType, step.duration, farRate)
				if err != nil {
					return nil, err
				}
				written += len(load.inserts)
				if _, err := f.offsets.await(ctx, name, int64(written), w.process(), 20*time.Millisecond); err != nil {
					return nil, err
				}
			}
			waits, err := f.waits(ctx, name, name)
			slices.Sort(waits)
			return values{colP50: percentile(waits, 50) - millis(l.oneWay()), colP99: percentile(waits, 99) - millis(l.oneWay())}, err
		})
		return err
	})
	return v, err
}
