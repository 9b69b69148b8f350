package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/proxy"
)

const (
	afterTerm = "handover after SIGTERM"

	// The two round-trip times from which round trips are counted. At both, PostgreSQL is what a relay waits for.
	shortTrip = 20 * time.Millisecond
	longTrip  = 60 * time.Millisecond

	// The limits and the goal, in round trips.
	ownStartLimit = 32 // a start with walpost's own configuration
	tripsLimit    = 35 // a start with a connector's file, and every handover
	tripsGoal     = 25

	// standbyTurn is longer than the interval at which a standby checks the slot.
	standbyTurn = 600 * time.Millisecond
)

var (
	colShortMillis = col("ms_short_trip", fmt.Sprint("ms at ", shortTrip), 0)
	colLongMillis  = col("ms_long_trip", fmt.Sprint("ms at ", longTrip), 0)
	colTripsInTurn = column{"round_trips", "round trips", 0, true}
)

// benchTrips counts the round trips to PostgreSQL that a relay makes in sequence before its first event: the growth of
// that time between two delays, divided by the difference of the delays.
func benchTrips(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	sheet := newSheet("time to the first event, by the round trip to PostgreSQL", colNearMillis, colShortMillis, colLongMillis, colTripsInTurn)
	line, err := proxy.New(r.pg.Addr())
	if err != nil {
		return nil, nil, err
	}
	defer line.Close()
	launchers := map[string]launcher{byKafka: r.startOwn(line.Addr()), byText: r.startFile(line.Addr())}
	for round := range r.opt.runs {
		for _, relay := range turns(round, []string{byKafka, byText}) {
			took := make(map[time.Duration]map[string]float64)
			for _, trip := range []time.Duration{0, shortTrip, longTrip} {
				line.Delay(trip / 2)
				if took[trip], err = r.timeFirstEvents(ctx, launchers[relay]); err != nil {
					return []*Sheet{sheet}, nil, fmt.Errorf("%s at %v: %w", relay, trip, err)
				}
			}
			for _, kind := range []string{firstStart, afterKill, afterTerm} {
				short, long := took[shortTrip][kind], took[longTrip][kind]
				sheet.add(kind, relay, values{
					colNearMillis: took[0][kind], colShortMillis: short, colLongMillis: long, colTripsInTurn: (long - short) / millis(longTrip-shortTrip),
				})
			}
		}
	}
	return []*Sheet{sheet}, tripsFloors(sheet), nil
}

func tripsFloors(sheet *Sheet) []Floor {
	floor := func(relay, kind string, limit float64) Floor {
		return Floor{Name: relay + ": round trips of the " + kind, Limit: limit, Goal: tripsGoal, Value: sheet.stat(kind, relay, colTripsInTurn)}
	}
	return []Floor{
		floor(byKafka, firstStart, ownStartLimit), floor(byKafka, afterKill, ownStartLimit), floor(byKafka, afterTerm, tripsLimit),
		floor(byText, firstStart, tripsLimit), floor(byText, afterKill, tripsLimit), floor(byText, afterTerm, tripsLimit),
	}
}

// timeFirstEvents returns the milliseconds to the first event of two starts and a handover, all on one new slot.
func (r *rig) timeFirstEvents(ctx context.Context, start launcher) (map[string]float64, error) {
	r.runs++
	name := fmt.Sprintf("bench_trips_%d", r.runs)
	if err := errors.Join(r.forgetRelays(ctx), r.initSlot(ctx, name), r.offsets.create(ctx, timedTopic(name, partitions))); err != nil {
		return nil, err
	}
	took := make(map[string]float64)
	for _, kind := range []string{firstStart, afterKill} {
		v := values{}
		if err := errors.Join(r.timeStart(ctx, kind, name, start, v), r.awaitFreeSlot(ctx, name)); err != nil {
			return nil, err
		}
		took[kind] = v[colMillis]
	}
	pause, err := r.timeHandover(ctx, name, start)
	if err != nil {
		return nil, err
	}
	took[afterTerm] = millis(pause)
	r.say("%s: %.0f ms", afterTerm, took[afterTerm])
	return took, r.dropSlots(ctx, name)
}

// timeHandover measures from SIGTERM for the active relay to the standby's first event. The standby is frozen until the
// slot is free, so that it checks the slot at that moment, and its timer adds no noise.
func (r *rig) timeHandover(ctx context.Context, name string, start launcher) (time.Duration, error) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(r.offsets.brokers...), kgo.ConsumeTopics(name))
	if err != nil {
		return 0, err
	}
	defer consumer.Close()
	publish := func() (time.Time, error) {
		if _, err := r.sql.Exec(ctx, insertSQL, 0, "Handover", 1); err != nil {
			return time.Time{}, err
		}
		return consume(ctx, consumer, 1)
	}
	if _, err := consume(ctx, consumer, 2+eventsBeforeKill); err != nil { // those of the two starts
		return 0, err
	}
	active, err := start(ctx, name)
	if err != nil {
		return 0, err
	}
	defer active.close()
	if _, err := publish(); err != nil {
		return 0, errors.Join(err, active.ended())
	}
	standby, err := start(ctx, name)
	if err != nil {
		return 0, err
	}
	defer standby.close()
	if err := standby.awaitStandby(ctx); err != nil {
		return 0, err
	}
	if err := errors.Join(r.awaitWatch(ctx), syscall.Kill(standby.PID(), syscall.SIGSTOP), retry.Wait(ctx, standbyTurn)); err != nil {
		return 0, err
	}
	signalled := time.Now()
	if err := errors.Join(syscall.Kill(active.PID(), syscall.SIGTERM), r.awaitFreeSlot(ctx, name), syscall.Kill(standby.PID(), syscall.SIGCONT)); err != nil {
		return 0, err
	}
	appended, err := publish()
	return appended.Sub(signalled), errors.Join(err, standby.ended())
}

// awaitFreeSlot waits until no walsender has the slot.
func (r *rig) awaitFreeSlot(ctx context.Context, name string) error {
	return testkit.AwaitFor(ctx, patience, time.Millisecond, "a free slot", func() (free bool, err error) {
		err = r.sql.QueryRow(ctx, "select not active from pg_replication_slots where slot_name = $1", name).Scan(&free)
		return free, err
	})
}

// watchesSQL is true while a standby that watches the slot has its last answer, and waits to ask again.
const watchesSQL = `
select exists (select from pg_stat_activity where starts_with(query, 'select active_pid from')
                  and clock_timestamp() - state_change between '40 ms' and '80 ms')`

// awaitWatch waits for watchesSQL, so that a handover begins in the same state at every round-trip time.
func (r *rig) awaitWatch(ctx context.Context) error {
	return testkit.AwaitFor(ctx, patience, 5*time.Millisecond, "the standby's watch", func() (watches bool, err error) {
		err = r.sql.QueryRow(ctx, watchesSQL).Scan(&watches)
		return watches, err
	})
}

// awaitStandby waits until the relay reports that another one has the slot.
func (w *walpost) awaitStandby(ctx context.Context) error {
	return testkit.AwaitFor(ctx, patience, 20*time.Millisecond, "the standby", func() (bool, error) {
		status, _ := w.status(ctx) // it fails until the port is open
		return status.State == string(health.WaitingForSlot), w.ended()
	})
}
