package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
)

const (
	// drainWindow bounds a drain. It is a multiple of each default round trip, so that a
	// relay that sends in bursts is not credited with an extra one.
	drainWindow = 4 * time.Second
	// drainTrips is the least number of round trips in a window.
	drainTrips = 20
	// rampUp is the time that a new connector gets to fill its queues before its window begins.
	rampUp = 2 * time.Second
	// warmUpWindow bounds the drains in which the JVMs compile their code.
	warmUpWindow = 20 * time.Second
	backlogSlot  = "bench_backlog"
	limitKey     = "relay.in_flight_bytes"
)

var (
	colRate       = col("rows_per_s", "rows/s, once started", 0)
	colOfLimit    = rangedCol("against_limit", "× fastest reader")
	colWholeRate  = col("rows_per_s_whole", "rows/s, start included", 0)
	colOfWhole    = rangedCol("against_limit_whole", "… starts included")
	colOfLoopback = rangedCol("against_loopback", "× own rate at 0 ms")
	colOfDebezium = rangedCol("against_debezium", "× Debezium")
	colOfOther    = rangedCol("against_other_build", "× other build")
	colOfAllowed  = rangedCol("against_in_flight_limit", "× in-flight limit")
	colNamesLimit = column{key: "status_names_limit"}
)

func (f *farBench) measureBacklogs(ctx context.Context) error {
	links := f.links(phaseBacklog)
	if f.opt.wants(partHot) {
		links = append(links, hotLink)
	}
	if len(links) == 0 && !f.opt.wants(partSecure) {
		return nil
	}
	end, err := f.writeBacklog(ctx, f.opt.events, rowsPerTx)
	if err != nil {
		return err
	}
	if len(links) > 0 {
		if err := f.drainRounds(ctx, end, links...); err != nil {
			return err
		}
	}
	if !f.opt.wants(partSecure) {
		return nil
	}
	secure, stop, err := f.onKafka(ctx, kafkaserver.Options{Brokers: 3, SASL: true, TLS: true, Proxied: true, Throughput: true, Log: f.say,
		Settings: map[string]string{"broker.session.timeout.ms": "18000"}}) // a broker that waits for a core must keep its partitions
	if err != nil {
		return err
	}
	plain := f.rig
	f.rig = secure
	defer func() { f.rig, plain.runs = plain, secure.runs }()
	return errors.Join(f.drainRounds(ctx, end, secureLink), stop())
}

// drainRounds lets the readers, and each relay over each link, drain the backlog in every round.
func (f *farBench) drainRounds(ctx context.Context, end string, links ...link) error {
	if f.opt.warmUp > 0 {
		for _, relay := range f.relays {
			if _, err := f.drainOver(ctx, link{links[0].part, 0, partitions}, relay, warmUpWindow); err != nil {
				return err
			}
		}
		if err := f.warmBrokers(ctx, links[0]); err != nil {
			return err
		}
	}
	for round := range f.opt.runs {
		var readers readerRates
		own := map[link]float64{}
		for i, l := range links {
			if i == 0 || l.part == partPostgres { // a delay to Kafka does not affect the readers
				var err error
				if readers, err = f.measureReaders(ctx, end, l, round); err != nil {
					return err
				}
			}
			rates := map[string]float64{byTuned: nan(), byOther: nan()}
			for _, relay := range turns(round, f.relays) {
				v, err := f.drainOver(ctx, l, relay, l.window())
				if err != nil {
					return err
				}
				rates[relay] = v[colRate]
				v[colOfLimit] = v[colRate] / readers.limit
				if whole, measured := v[colWholeRate]; measured {
					v[colOfWhole] = whole / readers.wholeLimit
				}
				v[colCPU] = v[colRelayCPU]
				f.cpu.add(l.String(), relay, v.extract(cpuColumns))
				f.drains.add(l.String(), relay, v)
			}
			own[l] = rates[byKafka]
			f.drains.add(l.String(), byKafka, values{colOfDebezium: rates[byKafka] / rates[byTuned], colOfOther: rates[byKafka] / rates[byOther]})
		}
		if loopback, measured := own[link{phaseBacklog, 0, partitions}]; measured {
			for l, rate := range own {
				f.drains.add(l.String(), byKafka, values{colOfLoopback: rate / loopback})
			}
		}
	}
	return nil
}

// warmBrokers repeats a drain until the brokers' JIT compilers use less than a twentieth of the
// machine, or for 40 s per broker. Three JVMs on few cores need far more than one backlog for that.
func (f *farBench) warmBrokers(ctx context.Context, l link) error {
	deadline := time.Now().Add(time.Duration(f.cluster.Len()) * 40 * time.Second)
	for time.Now().Before(deadline) {
		v, err := f.drainOver(ctx, l, byKafka, warmUpWindow)
		if err != nil {
			return err
		}
		f.say("warm-up: the brokers use %.1f µs per event, %.1f of them to compile", v[colBrokersCPU], v[colCompilersCPU])
		if v[colCompilersCPU] < v[colCapacity]/20 {
			break
		}
	}
	return nil
}

// window returns the longest time for which a drain is measured.
func (l link) window() time.Duration {
	if l.part == partPostgres {
		return patience // the whole backlog, as for the readers
	}
	return max(drainWindow, drainTrips*2*l.oneWay())
}

// readerRates are the rows per second that the relays are compared with.
type readerRates struct {
	limit      float64 // of the fastest reader, from the first row
	wholeLimit float64 // of the fastest reader, from its start
}

// measureReaders lets each reader drain the backlog. They reach PostgreSQL as the link's relays do.
func (f *farBench) measureReaders(ctx context.Context, end string, l link, round int) (rates readerRates, err error) {
	const name = "far_limit"
	label := "no Kafka"
	readers := f.readers()
	if l.part == partPostgres {
		label = l.String()
		readers = slices.DeleteFunc(readers, func(reader string) bool { return reader == byUnix }) // it would bypass the proxy
		f.postgres.Delay(l.oneWay())
	}
	for _, reader := range turns(round, readers) {
		d, err := f.drainCopy(ctx, job{consumer: reader, slot: name, rows: f.opt.events, end: end, dsn: f.dsnOver(l)})
		if err != nil {
			return rates, err
		}
		f.drains.add(label, reader, values{colRate: d.rate(), colWholeRate: d.wholeRate(), colCPU: d.cpuMicros()}.withMemory(d.Peak))
		rates.limit = max(rates.limit, d.rate())
		rates.wholeLimit = max(rates.wholeLimit, d.wholeRate())
	}
	return rates, nil
}

func (f *farBench) drainOver(ctx context.Context, l link, relay string, window time.Duration) (v values, err error) {
	err = f.trial(ctx, l, f.copyBacklogSlot, func(name string) error {
		v, err = f.withRelay(ctx, l, relay, name, func(w *walpost) (values, error) { return f.watchDrain(ctx, l, name, w, window) })
		return err
	})
	if err == nil {
		f.say("backlog at %v: %s: %s rows/s", l, relay, number(v[colRate], 0))
	}
	return v, err
}

// watchDrain measures the rate from the first record until the last one, or until the window ends.
func (f *farBench) watchDrain(ctx context.Context, l link, name string, w *walpost, window time.Duration) (values, error) {
	first, err := f.offsets.await(ctx, name, 1, w.process(), 10*time.Millisecond)
	if err != nil {
		return nil, err
	}
	var skipped int64
	if w == nil {
		if skipped, first, err = f.awaitRampUp(ctx, name, first); err != nil {
			return nil, err
		}
	}
	cpuBefore, err := f.sampleCPU(ctx, name, w)
	if err != nil {
		return nil, err
	}
	var limit inFlightLimit
	var records int64
	var elapsed time.Duration
	for i := 1; records < int64(f.opt.events) && elapsed < window; i++ {
		if w != nil && i%8 == 0 {
			if err := limit.sample(ctx, w); err != nil {
				return nil, errors.Join(err, w.ended())
			}
		}
		if err := retry.Wait(ctx, min(50*time.Millisecond, window-time.Since(first))); err != nil {
			return nil, err
		}
		if records, err = f.offsets.count(ctx, name); err != nil {
			return nil, err
		}
		elapsed = time.Since(first)
	}
	v := values{colRate: float64(records-skipped) / elapsed.Seconds()}
	cpuAfter, err := f.sampleCPU(ctx, name, w)
	if err != nil {
		return nil, err
	}
	for _, c := range cpuColumns {
		v[c] = (cpuAfter[c] - cpuBefore[c]) * 1e6 / float64(records-skipped)
	}
	if l.part == partPostgres { // the in-flight limit concerns the way to Kafka
		if w != nil {
			v[colWholeRate] = float64(records) / time.Since(w.start).Seconds()
		}
		return v, nil
	}
	if limit.records > 0 && l.rtt > 0 {
		v[colOfAllowed] = v[colRate] * 2 * l.oneWay().Seconds() / limit.records
	}
	if w != nil && records < int64(f.opt.events*2/3) { // the rest of the backlog outlasts the command
		v[colNamesLimit] = f.statusNamesLimit(ctx, name, w)
	}
	return v, nil
}

// statusNamesLimit is 1 if "walpost status" names the in-flight limit, and 0 otherwise.
func (f *farBench) statusNamesLimit(ctx context.Context, slot string, w *walpost) float64 {
	out, _ := exec.CommandContext(ctx, f.walpost, "status", "--dsn", f.pg.DSN(database), "--slot", slot, "--publication", publication,
		"--admin-listen", fmt.Sprintf("127.0.0.1:%d", w.port.Number)).Output() // a finding is no failure
	if bytes.Contains(out, []byte(limitKey)) {
		return 1
	}
	f.say("status does not name %s:\n%s", limitKey, out)
	return 0
}

// awaitRampUp returns the record count and the time after rampUp, or after a quarter of the backlog.
func (f *farBench) awaitRampUp(ctx context.Context, name string, first time.Time) (records int64, at time.Time, err error) {
	err = testkit.AwaitFor(ctx, patience, 50*time.Millisecond, "the connector to ramp up", func() (bool, error) {
		records, err = f.offsets.count(ctx, name)
		return time.Since(first) >= rampUp || records >= int64(f.opt.events/4), err
	})
	if err == nil && records >= int64(f.opt.events) {
		err = errors.New("the backlog is too small to measure: raise -events")
	}
	return records, time.Now(), err
}

// inFlightLimit is what walpost's status shows about relay.in_flight_bytes during a drain.
type inFlightLimit struct {
	records float64 // that fit the limit, at the lowest charge per record seen
}

func (l *inFlightLimit) sample(ctx context.Context, w *walpost) error {
	s, err := w.status(ctx)
	if err != nil {
		return err
	}
	if in := s.InFlight; in.Bytes > in.LimitBytes/2 { // with less, partly filled blocks distort the charge
		l.records = max(l.records, float64(in.Events)*float64(in.LimitBytes)/float64(in.Bytes))
	}
	return nil
}
