package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// The parts that only -far has.
const (
	partHot      = "hot"
	partSecure   = "secure"
	partPostgres = "postgres"
	partStart    = "start"
)

var farParts = []string{phaseBacklog, partHot, partSecure, partPostgres, phaseLatency, partStart}

// link is one way to Kafka, or in partPostgres to PostgreSQL.
type link struct {
	part       string
	rtt        int // milliseconds
	partitions int
}

var (
	hotLink    = link{partHot, 100, 1}
	secureLink = link{partSecure, 20, partitions}
	startLink  = link{partStart, 20, partitions}
)

func (l link) String() string {
	return fmt.Sprintf("%d ms", l.rtt) + map[string]string{partHot: ", one partition", partSecure: ", 3 brokers, TLS, SCRAM, zstd", partPostgres: " to PostgreSQL"}[l.part]
}

func (l link) oneWay() time.Duration { return time.Duration(l.rtt) * time.Millisecond / 2 }

// farBench is a run of -far.
type farBench struct {
	*rig
	relays []string
	// worker runs all of Debezium's connectors, one at a time, so that its JVM stays warm.
	worker   *debezium.Process
	postgres *proxy.Proxy // of partPostgres
	trials   int

	drains, cpu, latencies, starts *Sheet
}

func benchFar(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	f := &farBench{
		rig: r, relays: r.builds(),
		drains: newSheet(fmt.Sprintf("backlog by round trip, from the first record to the last; with a distant Kafka for %v, at least %d round trips", drainWindow, drainTrips),
			colRate, colOfLimit, colCPU, colOfWhole, colOfLoopback, colOfDebezium, colOfOther, colOfAllowed, colMemory, colAnonymous),
		cpu:       newSheet("CPU time during these drains, in µs per event", cpuColumns...),
		latencies: newSheet(fmt.Sprintf("commit to append beyond the one-way delay, at %d commits/s", farRate), colP50, colP99, colMemory, colAnonymous),
		starts:    newSheet(fmt.Sprintf("start to first event, and its round trips to PostgreSQL and Kafka together, both at %v", startLink), colMillis, colNearMillis, colRoundTrips, colMemory, colAnonymous),
	}
	if r.opt.debezium || r.opt.tuned {
		f.relays = append(f.relays, byTuned)
	}
	err := inOrder(f.measureBacklogs, f.measureDistantPostgres, f.measureLatencies, f.measureStarts)(ctx)
	if f.worker != nil {
		err = errors.Join(err, f.worker.Close())
	}
	sheets := []*Sheet{f.drains, f.cpu, f.latencies, f.starts}
	return sheets, append(f.floors(), peakMemoryFloor(sheets)), err
}

// floors returns those of the selected parts and round-trip times.
func (f *farBench) floors() (floors []Floor) {
	atLeast := func(name string, limit float64, l link, c column) {
		floors = append(floors, Floor{Name: name, Least: true, Limit: limit, Value: f.drains.stat(l.String(), byKafka, c)})
	}
	for _, l := range f.links(phaseBacklog) {
		switch l.rtt {
		case 100:
			atLeast("backlog at 100 ms against fastest reader", 0.5, l, colOfLimit)
		case 400:
			atLeast("backlog at 400 ms against what "+limitKey+" allows", 0.8, l, colOfAllowed)
			atLeast("backlog at 400 ms: the status names "+limitKey+" (1 is yes)", 1, l, colNamesLimit)
		}
	}
	if f.opt.wants(partSecure) {
		floors = append(floors, Floor{
			Name: "3 brokers, TLS, SCRAM, zstd against fastest reader", Least: true, Limit: 0.35, Goal: 0.7, Value: f.drains.stat(secureLink.String(), byKafka, colOfLimit),
		})
		if slices.Contains(f.relays, byTuned) {
			atLeast("3 brokers, TLS, SCRAM, zstd against tuned Debezium", 5, secureLink, colOfDebezium)
		}
	}
	for _, l := range f.postgresLinks() {
		atLeast("backlog at "+l.String()+" against fastest reader", 0.6, l, colOfLimit)
	}
	for _, l := range f.links(phaseLatency) {
		floors = append(floors, Floor{Name: "median wait at " + l.String(), Goal: float64(l.rtt)/5 + 2, GoalOnly: true, Unit: " ms", Value: f.latencies.stat(l.String(), byKafka, colP50)})
	}
	if f.opt.wants(partStart) {
		for _, name := range []string{firstStart, afterKill} {
			floors = append(floors, Floor{Name: "round trips of the " + name, Limit: 40, Value: f.starts.stat(name, byKafka, colRoundTrips)})
		}
	}
	return floors
}

// links has one link for each round-trip time, or none if the part is not selected.
func (f *farBench) links(part string) []link { return f.linksAt(part, f.opt.rtts) }

func (f *farBench) linksAt(part string, rtts []int) (links []link) {
	if f.opt.wants(part) {
		for _, rtt := range rtts {
			links = append(links, link{part, rtt, partitions})
		}
	}
	return links
}

func (f *farBench) setDelay(oneWay time.Duration) {
	for i := range f.cluster.Len() {
		f.cluster.Proxy(i).Delay(oneWay)
	}
}

// trial calls run with the link's delay, and with the name of a new topic and a new slot.
func (f *farBench) trial(ctx context.Context, l link, createSlot func(context.Context, string) error, run func(name string) error) error {
	f.trials++
	name := fmt.Sprintf("far_%s_%dms_%d", l.part, l.rtt, f.trials)
	if err := errors.Join(f.forgetRelays(ctx), createSlot(ctx, name), f.offsets.create(ctx, timedTopic(name, l.partitions))); err != nil {
		return err
	}
	if l.part == partPostgres {
		f.setDelay(0)
		f.postgres.Delay(l.oneWay())
	} else {
		f.setDelay(l.oneWay())
	}
	if err := run(name); err != nil {
		return fmt.Errorf("%s at %v: %w", l.part, l, err)
	}
	return errors.Join(f.dropSlots(ctx, name), topic.Delete(ctx, f.offsets.brokers, name))
}

// withRelay calls measure while a relay publishes from the named slot to the named topic, and adds
// the relay's memory to the result. For Debezium, measure gets nil.
func (f *farBench) withRelay(ctx context.Context, l link, relay, name string, measure func(*walpost) (values, error)) (values, error) {
	if relay == byTuned {
		if err := f.startConnector(ctx, l, name); err != nil {
			return nil, err
		}
		v, err := measure(nil)
		if err != nil {
			return nil, fmt.Errorf("%w\n%s", err, f.worker.LogTail())
		}
		f.setDelay(0) // to stop sooner
		return v, errors.Join(v.addMemory(f.worker.PID()), f.worker.DeleteConnector(ctx, name))
	}
	brokers, flags := f.cluster.Addr(), []string(nil)
	if l.part == partSecure {
		password := filepath.Join(f.dir.Path, "password")
		if err := os.WriteFile(password, []byte(kafkaserver.Password), 0o600); err != nil {
			return nil, err
		}
		brokers, flags = f.cluster.SASLTLSAddr(), []string{
			"--kafka-compression", "zstd", "--kafka-tls", "--kafka-tls-ca-file", f.cluster.CAFile(),
			"--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", password,
		}
	}
	if err := f.installBuilds(); err != nil {
		return nil, err
	}
	build := f.rig
	if relay == byOther {
		build = f.otherBuild()
	}
	w, err := build.startWalpostAt(ctx, f.dsnOver(l), brokers, name, name, flags...)
	if err != nil {
		return nil, err
	}
	defer w.close()
	v, err := measure(w)
	if err != nil {
		return nil, err
	}
	return v, errors.Join(v.addMemory(w.PID()), w.finishProfile(ctx))
}

func (f *farBench) startConnector(ctx context.Context, l link, name string) error {
	config, err := f.connector(name, name, tuned())
	if err != nil {
		return err
	}
	const producer = "producer.override."
	config["topic.prefix"] = name
	config[producer+"bootstrap.servers"] = strings.Join(f.cluster.Addr(), ",")
	switch l.part {
	case partPostgres:
		_, config["database.port"], _ = strings.Cut(f.postgres.Addr(), ":")
	case phaseLatency:
		config[producer+"linger.ms"] = "0"
	case partSecure:
		maps.Copy(config, map[string]string{
			producer + "bootstrap.servers":       strings.Join(f.cluster.SASLTLSAddr(), ","),
			producer + "compression.type":        "zstd",
			producer + "security.protocol":       "SASL_SSL",
			producer + "ssl.truststore.type":     "PEM",
			producer + "ssl.truststore.location": f.cluster.CAFile(),
			producer + "sasl.mechanism":          "SCRAM-SHA-256",
			producer + "sasl.jaas.config": fmt.Sprintf("org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;",
				kafkaserver.User, kafkaserver.Password),
		})
	}
	if f.worker != nil {
		return f.worker.CreateConnector(ctx, name, config)
	}
	f.worker, err = f.startDebezium(ctx, name, "", config)
	return err
}
