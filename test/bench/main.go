package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// The phases, in the order in which they run.
const (
	phaseBacklog = "backlog"
	phaseSingle  = "single"
	phaseBig     = "big"
	phaseLatency = "latency"
	phaseCrash   = "crash"
	// These need -only.
	phaseCleanup = "cleanup"
	phaseVerify  = "verify"
	phasePoll    = "poll"
)

var (
	usual  = []string{phaseBacklog, phaseSingle, phaseBig, phaseLatency, phaseCrash}
	phases = append(slices.Clone(usual), phaseCleanup, phaseVerify, phasePoll)
)

type options struct {
	events, single, big, warmUp, runs int
	published                         int
	latency                           time.Duration
	rates                             []int
	only                              []string
	json, profile, profiles           string
	baseline, chart, from, other      string
	debezium, converters, cloudEvents bool // of -against
	tuned                             bool // of -against
	tls                               bool // to PostgreSQL
	ownReader, quick, growth          bool
	away                              time.Duration
	application, far, busy, size      bool
	receive, workers, requireEvent    bool
	effect, files, handover           bool
	sizes, backlogs                   []int  // of -size, in rows, ascending
	binary                            string // of -size and -files
	rtts                              []int  // of -far, in milliseconds
}

func (o *options) wants(phase string) bool { return slices.Contains(o.only, phase) }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run returns the exit code: 1 when a floor was missed or something failed, 2
// for wrong flags.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	opt, err := parse(args, stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		fmt.Fprintln(stderr, "error:", err)
		return 2
	}
	if opt.from != "" {
		if err := drawChart(opt.from, opt.chart); err != nil {
			fmt.Fprintln(stderr, "error:", err)
			return 1
		}
		return 0
	}
	var baseline *Report
	if opt.baseline != "" { // before half an hour has passed
		if baseline, err = readReport(opt.baseline); err != nil {
			fmt.Fprintln(stderr, "error:", err)
			return 2
		}
		if tls := strings.HasSuffix(baseline.Machine.Postgres, overTLS); tls != opt.tls {
			_, _ = fmt.Fprintf(stderr, "error: the baseline needs -tls=%t\n", tls)
			return 2
		}
	}
	report, err := benchAndStore(ctx, opt, stderr)
	if err != nil {
		fmt.Fprintln(stderr, "error:", err)
		return 1
	}
	if err := report.print(stdout); err != nil {
		fmt.Fprintln(stderr, "error:", err)
		return 1
	}
	code := 0
	if opt.chart != "" {
		if err := os.WriteFile(opt.chart, []byte(chart(report)), 0o644); err != nil {
			fmt.Fprintln(stderr, "error:", err)
			return 1
		}
	}
	if baseline != nil {
		list := compare(baseline, report)
		if err := printComparison(stdout, list); err != nil {
			fmt.Fprintln(stderr, "error:", err)
			return 1
		}
		for i := range list {
			if list[i].worse() {
				code = 1
			}
		}
		if opt.quick {
			return code // the floors are for the full size
		}
	}
	for _, f := range report.Floors {
		if f.missed() {
			fmt.Fprintf(stderr, "error: floor missed: %s is %s, must be %s\n", f.Name, optional(f.Value, 2), f.bound())
			code = 1
		}
	}
	return code
}

func parse(args []string, stderr io.Writer) (options, error) {
	var opt options
	var only, against string
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.IntVar(&opt.events, "events", 500_000, "rows of the backlog, 100 in a transaction")
	flags.IntVar(&opt.published, "published", 0, "rows that are in the table, and published, before the phase poll begins")
	flags.IntVar(&opt.single, "single", 250_000, "transactions of one row")
	flags.IntVar(&opt.big, "big", 1_000_000, "rows of the one large transaction, or of the update of -busy")
	flags.DurationVar(&opt.latency, "latency", 30*time.Second, "how long latency is measured, 0 not at all; with -far the default is 3s, with -busy 10s, with -effect 8s")
	flags.DurationVar(&opt.away, "away", 0, "stop Kafka for so long while the rows of -events are written, look at the relay's memory, and measure nothing else that -only does not name; 0 not at all")
	opt.rates = []int{latencyRate, 20 * latencyRate}
	flags.Func("rate", "events a second for latency, separated by commas (default 1000,20000)", func(list string) (err error) {
		opt.rates, err = parseRates(list)
		return err
	})
	flags.IntVar(&opt.warmUp, "warm-up", 100_000, "rows that are drained before, so that the broker is warm; 0 none")
	flags.StringVar(&only, "only", "", "phases to run, separated by commas: "+strings.Join(phases, ", ")+"; with -far: "+strings.Join(farParts, ", ")+"; with -busy: "+strings.Join(busyParts, ", ")+"; with -size: "+strings.Join(sizeParts, ", "))
	flags.IntVar(&opt.runs, "repeat", 1, "how often each drains the backlogs, and how many rounds the phases cleanup and verify have; minimum, median and maximum are printed")
	flags.IntVar(&opt.runs, "runs", 1, "the same as -repeat")
	flags.StringVar(&against, "against", "", "debezium: a real Debezium drains the same backlogs, with its defaults and tuned; tuned: only the tuned one does; converters: walpost does with four connector files; converters,debezium: both do with these files; cloudevents: walpost does with CloudEvents and a filtered topic")
	flags.StringVar(&opt.other, "other", "", "another walpost binary, which drains the same backlogs in each round and is compared with this build; use -repeat 20 or more, or 6 with -size")
	flags.BoolVar(&opt.tls, "tls", true, "readers and relays connect to PostgreSQL over TLS")
	flags.BoolVar(&opt.quick, "quick", false, "small backlogs and no latency, for -baseline")
	flags.BoolVar(&opt.growth, "growth", false, "measure how cost grows with rows, transaction size, aggregates, payload, partitions and topics, and nothing else that -only does not name")
	flags.BoolVar(&opt.application, "application", false, "measure package outbox, with PostgreSQL alone, and nothing else that -only or -growth does not name; at least 25 rounds")
	flags.BoolVar(&opt.workers, "workers", false, "measure only package outboxkafka with 1, 16 and 64 workers; -runs sets the rounds")
	flags.BoolVar(&opt.requireEvent, "require-event", false, "measure only the part of -application that gives the cost of require-event")
	flags.BoolVar(&opt.receive, "receive", false, "measure only the part of -application that compares receive_record with receive_event")
	flags.BoolVar(&opt.effect, "effect", false, "measure from the insert to a consumer's committed effect, with walpost and a tuned Debezium, and nothing else; use -repeat 3 or more")
	flags.BoolVar(&opt.files, "files", false, "compare with -other on each connector file, with one table and with 100 partitions, and measure nothing else")
	flags.BoolVar(&opt.handover, "handover", false, "measure the pause when a standby replaces the active relay and when Debezium's task restarts, and nothing else; use -repeat 5 or more")
	flags.BoolVar(&opt.far, "far", false, "measure with a network delay to Kafka, and nothing else")
	flags.BoolVar(&opt.busy, "busy", false, "measure beside pgbench and a large update, and nothing else")
	flags.BoolVar(&opt.size, "size", false, "measure how much of a large outbox each command reads, what a large backlog costs, and nothing else")
	flags.StringVar(&opt.binary, "binary", "", "the walpost binary that -size, -files or -handover measures, instead of a new build")
	flags.Func("rows", "table sizes of -size's part jobs, separated by commas (default 1000000,10000000)", func(list string) (err error) {
		opt.sizes, err = parseSizes(list)
		return err
	})
	flags.Func("backlogs", "events of -size's parts "+strings.Join(backlogParts, ", ")+", separated by commas (default 300000,3000000)", func(list string) (err error) {
		opt.backlogs, err = parseSizes(list)
		return err
	})
	opt.rtts = []int{0, 20, 100, 400}
	flags.Func("rtt", "round-trip times of -far in milliseconds, separated by commas (default 0,20,100,400)", func(list string) error {
		opt.rtts = nil
		for text := range strings.SplitSeq(list, ",") {
			rtt, err := strconv.Atoi(text)
			if err != nil || rtt < 0 {
				return fmt.Errorf("%q is not a number of milliseconds", text)
			}
			opt.rtts = append(opt.rtts, rtt)
		}
		return nil
	})
	flags.StringVar(&opt.baseline, "baseline", "", "results to compare with; the exit code is 1 if ratios or counts are worse")
	flags.StringVar(&opt.chart, "chart", "", "file for a picture (SVG) of the results; with -from nothing is measured")
	flags.StringVar(&opt.from, "from", "", "results to draw")
	flags.StringVar(&opt.json, "json", "", "file for the results")
	flags.StringVar(&opt.profile, "cpuprofile", "", "file for a CPU profile of the relay into the discarding sink, of its last drain")
	flags.StringVar(&opt.profiles, "profile", "", "folder for a CPU profile of each run of the product into Kafka; profiling costs a few percent")
	flags.BoolVar(&opt.ownReader, "own-reader", false, "measure the limit without pg_recvlogical")
	if err := flags.Parse(args); err != nil {
		return opt, err
	}
	opt.application = opt.application || opt.receive || opt.requireEvent
	if flags.NArg() > 0 {
		return opt, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	if opt.events < 1 || opt.single < 1 || opt.big < 1 || opt.runs < 1 || opt.warmUp < 0 || opt.latency < 0 {
		return opt, errors.New("numbers must be positive")
	}
	if opt.events%rowsPerTx != 0 || opt.warmUp%rowsPerTx != 0 {
		return opt, fmt.Errorf("-events and -warm-up must be multiples of %d", rowsPerTx)
	}
	if opt.workers {
		return opt, opt.restrict(flags, "workers", 0)
	}
	for name := range strings.SplitSeq(against, ",") {
		switch name {
		case "":
		case againstDebezium:
			opt.debezium = true
		case againstTuned:
			opt.tuned = true
		case againstConverters:
			opt.converters = true
		case againstCloudEvents:
			opt.cloudEvents = true
		default:
			return opt, fmt.Errorf("-against %q: there are %s, %s, %s and %s", name, againstDebezium, againstTuned, againstConverters, againstCloudEvents)
		}
	}
	if opt.far || opt.busy { // these have only the tuned Debezium
		opt.debezium = opt.debezium || opt.tuned
		if opt.cloudEvents {
			return opt, errors.New("-against cloudevents cannot be combined with -far or -busy")
		}
	}
	if opt.from != "" && opt.chart == "" {
		return opt, errors.New("-from needs -chart")
	}
	if opt.quick {
		opt.events, opt.single, opt.big, opt.warmUp, opt.latency = 100_000, 20_000, 200_000, 20_000, 0
	}
	for _, path := range []*string{&opt.profile, &opt.profiles, &opt.other, &opt.binary} { // our children run in another folder
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil {
			return opt, err
		}
	}
	if opt.other != "" {
		if _, err := exec.LookPath(opt.other); err != nil {
			return opt, fmt.Errorf("-other: %w", err)
		}
		if opt.runs < 2 {
			return opt, errors.New("-other needs -repeat 2 or more")
		}
	}
	opt.only = usual
	if opt.growth || opt.application || opt.away > 0 {
		opt.only = nil
	}
	if opt.quick {
		opt.only = []string{phaseBacklog, phaseSingle, phaseBig}
	}
	if opt.files {
		if opt.other == "" || only != "" {
			return opt, errors.New("-files needs -other, and cannot be used with -only")
		}
		return opt, opt.restrict(flags, "files", 0, "other", "binary", "events", "warm-up")
	}
	if opt.handover {
		if only != "" {
			return opt, errors.New("-only cannot be used with -handover")
		}
		return opt, opt.restrict(flags, "handover", 0, "other", "binary")
	}
	known := phases
	if opt.far {
		known, opt.only = farParts, farParts
		if err := opt.restrict(flags, "far", 3*time.Second, "rtt", "against", "events", "warm-up", "other"); err != nil {
			return opt, err
		}
	}
	if opt.busy {
		known, opt.only = busyParts, busyParts
		if err := opt.restrict(flags, "busy", 10*time.Second, "big", "against"); err != nil {
			return opt, err
		}
		if opt.latency < time.Second {
			return opt, errors.New("-busy needs -latency 1s or more")
		}
	}
	if opt.effect {
		if err := opt.restrict(flags, "effect", 8*time.Second, "warm-up"); err != nil {
			return opt, err
		}
		if only != "" {
			return opt, errors.New("-only cannot be used with -effect")
		}
		if opt.latency < time.Second {
			return opt, errors.New("-effect needs -latency 1s or more")
		}
	}
	if opt.size {
		known, opt.only = sizeParts, sizeParts
		if err := opt.restrict(flags, "size", 0, "rows", "backlogs", "binary", "other"); err != nil {
			return opt, err
		}
		if opt.latency > 0 || opt.profiles != "" {
			return opt, errors.New("-latency and -profile cannot be used with -size")
		}
		if opt.sizes == nil {
			opt.sizes = []int{1_000_000, 10_000_000}
		}
		if opt.backlogs == nil {
			opt.backlogs = []int{300_000, 3_000_000}
		}
	} else if opt.sizes != nil || opt.backlogs != nil || opt.binary != "" {
		return opt, errors.New("-rows, -backlogs and -binary need -size")
	}
	if only != "" {
		opt.only = strings.Split(only, ",")
		for _, name := range opt.only {
			if !slices.Contains(known, name) {
				return opt, fmt.Errorf("there is no phase %q; there are %s", name, strings.Join(known, ", "))
			}
		}
	}
	if opt.size && opt.runs > 1 { // -other implies several rounds
		for _, part := range opt.only {
			if part != phasePoll && part != partMarks {
				return opt, errors.New("with -size, -repeat and -other need -only poll, marks or both")
			}
		}
	}
	return opt, nil
}

// restrict rejects the flags that a mode would ignore, and sets the mode's default for -latency.
func (o *options) restrict(flags *flag.FlagSet, mode string, latency time.Duration, own ...string) (err error) {
	if o.converters {
		return fmt.Errorf("-against %s cannot be used with -%s", againstConverters, mode)
	}
	allowed := append(own, mode, "only", "repeat", "runs", "json", "profile", "tls")
	flags.Visit(func(f *flag.Flag) {
		if f.Name == "latency" {
			latency = o.latency
		} else if !slices.Contains(allowed, f.Name) {
			err = fmt.Errorf("-%s cannot be used with -%s", f.Name, mode)
		}
	})
	o.latency = latency
	return err
}

const (
	overTLS            = " over TLS" // ends Machine.Postgres
	rowsPerTx          = 100
	againstDebezium    = "debezium"
	againstTuned       = "tuned"
	againstConverters  = "converters"
	againstCloudEvents = "cloudevents"
)

// drainers returns the readers, followed by the relays that are compared with them.
func (o *options) drainers(readers []string) []string {
	names := append(slices.Clone(readers), byKafka)
	if o.cloudEvents {
		names = append(names, byCloudEvents)
	}
	if o.converters {
		names = append(names, formatDrainers(o.debezium)...)
	} else if o.debezium {
		return append(names, byTuned, byDefault)
	}
	if o.tuned {
		names = append(names, byTuned)
	}
	return names
}

// benchAndStore runs the benchmark and writes the file of -json, even if stopping the servers has failed.
func benchAndStore(ctx context.Context, opt options, stderr io.Writer) (*Report, error) {
	own, other, err := describeBuilds(ctx, opt) // before the checkout can change
	if err != nil {
		return nil, err
	}
	report, err := bench(ctx, opt, stderr)
	if report == nil {
		return nil, err
	}
	report.Build = own
	report.OtherBuild = other
	return report, errors.Join(err, report.writeTo(opt.json))
}

// bench runs the phases. Nothing is left behind, whatever happens.
func bench(ctx context.Context, opt options, stderr io.Writer) (report *Report, err error) {
	begun := time.Now()
	say := func(format string, args ...any) {
		fmt.Fprintf(stderr, "%5.1f s  %s\n", time.Since(begun).Seconds(), fmt.Sprintf(format, args...))
	}
	machine := describeMachine()
	if opt.workers {
		return benchWorkers(ctx, opt, machine, say)
	}
	var application *Application
	if opt.application {
		if application, machine.Postgres, err = benchApplication(ctx, opt, say); err != nil {
			return nil, fmt.Errorf("application: %w", err)
		}
	}
	if len(opt.only) == 0 && !opt.growth && opt.away == 0 {
		report = &Report{At: time.Now().UTC(), Machine: machine, Application: application, Floors: applicationFloors(application)}
		return report, nil
	}
	r, err := newRig(ctx, opt, say)
	defer func() { err = errors.Join(err, r.close()) }()
	if err != nil {
		return nil, err
	}
	machine.Postgres = r.pg.String()
	if opt.tls {
		machine.Postgres += overTLS
	}
	machine.Kafka = r.cluster.String()
	machine.Receiver = "the fastest of " + strings.Join(r.readers(), " / ")
	if opt.far || opt.busy || opt.size || opt.effect || opt.files || opt.handover {
		if r.receiver == "" && (opt.far || opt.busy) {
			return nil, errors.New("pg_recvlogical was not found: install PostgreSQL's client programs")
		}
		measure := r.far
		if opt.busy {
			measure = r.busy
		} else if opt.size {
			measure = r.size
		} else if opt.effect {
			measure = r.effect
		} else if opt.files {
			measure = r.files
		} else if opt.handover {
			measure = r.handover
		}
		if report, err = measure(ctx, opt); err != nil {
			return nil, err
		}
		machine.Debezium = r.debezium
		report.At, report.Machine = time.Now().UTC(), machine
		return report, nil
	}
	plain := append(r.readers(), byKafka)
	want := opt.wants
	if opt.debezium || opt.tuned { // downloading its jars, or reading them from disk, must not count as its start
		if _, err := r.backlog(ctx, phase{"download", rowsPerTx, rowsPerTx, 1, []string{byTuned}}); err != nil {
			return nil, err
		}
	}
	if opt.warmUp > 0 {
		if _, err := r.backlog(ctx, phase{"warmup", opt.warmUp, rowsPerTx, 1, plain}); err != nil {
			return nil, err
		}
	}
	drainers := opt.drainers(r.readers())
	if opt.other != "" { // apart from byKafka, so that neither follows the deletion of the other's topic
		drainers = slices.Insert(drainers, 1, byOther)
	}
	var drains []Drain
	for _, p := range []phase{
		{phaseBacklog, opt.events, rowsPerTx, opt.runs, drainers},
		{phaseSingle, opt.single, 1, opt.runs, drainers},
		{phaseBig, opt.big, opt.big, 1, plain}, // how long the server decodes before it sends
	} {
		if !want(p.name) {
			continue
		}
		done, err := r.backlog(ctx, p)
		if err != nil {
			return nil, err
		}
		drains = append(drains, done...)
	}
	var latency *Latency
	var latencies []*Latency
	if want(phaseLatency) && opt.latency > 0 {
		for _, rate := range opt.rates {
			l, err := r.latency(ctx, opt.latency, rate)
			if err != nil {
				return nil, fmt.Errorf("latency at %d/s: %w", rate, err)
			}
			if rate == latencyRate {
				latency = l
			} else {
				latencies = append(latencies, l)
			}
		}
	}
	var crash *Crash
	if want(phaseCrash) {
		if crash, err = r.crash(ctx); err != nil {
			return nil, fmt.Errorf("crash: %w", err)
		}
	}
	var grown []Growth
	if opt.growth {
		if grown, err = r.growth(ctx); err != nil {
			return nil, err
		}
	}
	machine.Debezium = r.debezium
	report = newReport(machine, drains, latency, crash)
	if opt.away > 0 {
		if report.Away, err = r.away(ctx, opt.events, opt.away); err != nil {
			return nil, fmt.Errorf("kafka away: %w", err)
		}
	}
	if want(phaseCleanup) {
		if report.Cleanup, err = r.cleanup(ctx, max(opt.runs, cleanupRounds)); err != nil {
			return nil, fmt.Errorf("cleanup: %w", err)
		}
	}
	if want(phaseVerify) {
		if report.Verified, err = r.verify(ctx, opt.events, max(opt.runs, 1)); err != nil {
			return nil, fmt.Errorf("verify: %w", err)
		}
	}
	if want(phasePoll) {
		if report.Polled, err = r.polled(ctx, opt.published, opt.events, opt.latency); err != nil {
			return nil, fmt.Errorf("poll: %w", err)
		}
	}
	report.Latencies, report.Growth, report.Application = latencies, grown, application
	report.Floors = checkFloors(report)
	return report, nil
}
