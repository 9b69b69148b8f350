package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	effectRate  = 200 // events a second
	effectCase  = "insert to effect"
	effectTopic = "bench.effect"
	// effectSettle is the unmeasured load after each start of a relay.
	effectSettle = 2 * time.Second
)

var (
	colP50Ratio = rangedCol("p50_against_debezium", "p50 × Debezium")
	colP99Ratio = rangedCol("p99_against_debezium", "p99 × Debezium")
)

// effectBench is a run of -effect.
type effectBench struct {
	*rig
	consumer *effectConsumer
	// worker runs a new connector for each of Debezium's turns, so that its JVM stays warm.
	worker  *debezium.Process
	turns   int
	written int // events of all turns
}

// benchEffect measures the time from an insert to its committed effect, through walpost and through Debezium.
func benchEffect(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	if err := r.offsets.create(ctx, topic.Spec{Name: effectTopic, Partitions: partitions}); err != nil {
		return nil, nil, err
	}
	if err := r.exec(ctx, createEffectsSQL); err != nil {
		return nil, nil, err
	}
	b := &effectBench{rig: r, consumer: newEffectConsumer()}
	title := fmt.Sprintf("from the insert to the consumer's committed effect, at %d events/s; %d rounds of %v",
		effectRate, r.opt.runs, r.opt.latency)
	sheet := newSheet(title, colP50, colP99, colP50Ratio, colP99Ratio)

	group, running := errgroup.WithContext(ctx)
	consuming, stopConsumer := context.WithCancel(running)
	group.Go(func() error { return b.consumer.run(consuming, r.pg.DSN(database), r.cluster.Addr()) })
	group.Go(func() error {
		defer stopConsumer()
		return b.compareRelays(running, sheet)
	})
	if err := group.Wait(); err != nil {
		return []*Sheet{sheet}, nil, err
	}
	var faults int
	if err := r.sql.QueryRow(ctx, countFaultyEffectsSQL).Scan(&faults); err != nil {
		return nil, nil, err
	}
	return []*Sheet{sheet}, effectFloors(sheet, faults), nil
}

// compareRelays warms both relays, and adds their alternating rounds to the sheet.
func (b *effectBench) compareRelays(ctx context.Context, sheet *Sheet) error {
	if b.opt.warmUp > 0 {
		if _, err := b.measureTurn(ctx, byTuned, 2*latencyWarmUp, latencyRate); err != nil {
			return fmt.Errorf("warm up Debezium: %w", err)
		}
		if _, err := b.measureTurn(ctx, byKafka, effectSettle, latencyRate); err != nil {
			return fmt.Errorf("warm up walpost: %w", err)
		}
		b.say("warmed up")
	}
	for round := range b.opt.runs {
		measured := map[string]values{}
		for _, relay := range turns(round, []string{byKafka, byTuned}) {
			v, err := b.measureTurn(ctx, relay, b.opt.latency, effectRate)
			if err != nil {
				return fmt.Errorf("%s: %w", relay, err)
			}
			b.say("round %d: %s: p50 %.1f ms, p99 %.1f ms", round+1, relay, v[colP50], v[colP99])
			measured[relay] = v
		}
		addEffectRound(sheet, measured[byKafka], measured[byTuned])
	}
	return nil
}

// measureTurn runs one relay alone, on a new slot, so that the relays never compete for the CPU.
func (b *effectBench) measureTurn(ctx context.Context, relay string, window time.Duration, rate int) (values, error) {
	b.turns++
	name := fmt.Sprintf("bench_effect_%d", b.turns)
	if err := b.createSlot(ctx, name); err != nil {
		return nil, err
	}
	publish := b.withWalpost
	if relay == byTuned {
		publish = b.withConnector
	}
	load := inOrder(
		b.deliver("Start", 100*time.Millisecond, effectRate),
		b.deliver("WarmUp", effectSettle, effectRate),
		b.deliver(name, window, rate))
	if err := publish(ctx, name, load); err != nil {
		return nil, err
	}
	waits, err := b.consumer.waits(ctx, b.sql, name)
	if err != nil {
		return nil, err
	}
	return values{colP50: percentile(waits, 50), colP99: percentile(waits, 99)}, b.dropSlots(ctx, name)
}

// deliver writes events at a fixed rate, and waits for their effects.
func (b *effectBench) deliver(eventType string, duration time.Duration, rate int) step {
	return func(ctx context.Context) error {
		load, err := b.load(ctx, eventType, duration, rate)
		if err != nil {
			return err
		}
		b.written += len(load.inserts)
		return b.consumer.await(ctx, b.written)
	}
}

// withWalpost runs the load while walpost, with its defaults, publishes from the named slot.
func (b *effectBench) withWalpost(ctx context.Context, name string, load step) error {
	w, err := b.startWalpost(ctx, name, effectTopic)
	if err != nil {
		return err
	}
	defer w.close()
	if err := load(ctx); err != nil {
		return errors.Join(err, w.ended())
	}
	return errors.Join(w.finishProfile(ctx), w.stop(ctx))
}

// withConnector runs the load while Debezium, with its shortest waits, publishes from the named slot.
func (b *effectBench) withConnector(ctx context.Context, name string, load step) error {
	config, err := b.connector(name, effectTopic, tuned())
	if err != nil {
		return err
	}
	config["topic.prefix"] = name
	config["poll.interval.ms"] = "1"
	config["producer.override.linger.ms"] = "0"
	if b.worker == nil {
		b.worker, err = b.startDebezium(ctx, name, "", config)
		if err != nil {
			return err
		}
		b.closers = append(b.closers, b.worker.Close)
	} else if err := b.worker.CreateConnector(ctx, name, config); err != nil {
		return err
	}
	if err := load(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, b.worker.LogTail())
	}
	return b.worker.DeleteConnector(ctx, name)
}

// addEffectRound records the percentiles of walpost and Debezium in one round, and their ratios.
func addEffectRound(sheet *Sheet, own, theirs values) {
	own[colP50Ratio] = own[colP50] / theirs[colP50]
	own[colP99Ratio] = own[colP99] / theirs[colP99]
	sheet.add(effectCase, byKafka, own)
	sheet.add(effectCase, byTuned, theirs)
}

func effectFloors(sheet *Sheet, faults int) []Floor {
	return []Floor{
		{Name: effectCase + ": p50 against tuned Debezium", Limit: 1, Value: sheet.stat(effectCase, byKafka, colP50Ratio)},
		{Name: effectCase + ": p99 against tuned Debezium", Limit: 1, Value: sheet.stat(effectCase, byKafka, colP99Ratio)},
		{Name: "events without exactly one effect", Limit: 0, Value: once(float64(faults))},
	}
}
