package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// commonFlags apply to every scenario.
const commonFlags = "repeat runs json tls binary"

// pairedRounds is the default of -repeat for the scenarios that are paired with the baseline commit. One pair is too noisy for a floor.
const pairedRounds = 5

type options struct {
	args     []string
	selected map[string]bool // by the scenario's name
	only     []string
	jobs     *regexp.Regexp // of -growth; nil: all

	events, single, big, warmUp, published   int
	runs, pairedRuns, debeziumRounds         int
	latency, away                            time.Duration
	rates, sizes, backlogs                   []int
	rtts, postgresRTTs                       []int // to Kafka, and to PostgreSQL
	json, profile, profiles                  string
	baseline, chart, from, binary, other     string
	debezium, tuned, converters, cloudEvents bool // of -against
	smallHeap                                bool // of -against too
	tls, ownReader, quick, page              bool
}

func (o *options) wants(part string) bool { return slices.Contains(o.only, part) }

func parse(args []string, stderr io.Writer) (options, error) {
	opt := options{
		args: args, selected: map[string]bool{},
		rates: []int{latencyRate, 20 * latencyRate}, rtts: []int{0, 20, 100, 400}, postgresRTTs: []int{1, 20},
		sizes: []int{1_000_000, 10_000_000}, backlogs: []int{300_000, 3_000_000},
	}
	flags := newFlags(&opt)
	flags.SetOutput(stderr)
	if err := flags.Parse(args); err != nil {
		return opt, err
	}
	if flags.NArg() > 0 {
		return opt, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	var given []string
	flags.Visit(func(f *flag.Flag) { given = append(given, f.Name) })
	if slices.Contains(given, "rtt") {
		opt.postgresRTTs = opt.rtts
	}
	opt.pairedRuns = opt.runs
	if !opt.quick && !slices.Contains(given, "repeat") && !slices.Contains(given, "runs") {
		opt.pairedRuns = pairedRounds
	}
	if opt.quick {
		opt.events, opt.single, opt.big, opt.warmUp, opt.latency = 100_000, 20_000, 200_000, 20_000, 0
	}
	if err := opt.selectScenarios(given); err != nil {
		return opt, err
	}
	err := cmp.Or(opt.checkValues(), opt.checkScenarios(given), opt.resolvePaths())
	return opt, err
}

func newFlags(opt *options) *flag.FlagSet {
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	for _, s := range scenarios {
		if s.usage != "" {
			flags.BoolFunc(s.name, s.usage, func(text string) (err error) {
				opt.selected[s.name], err = strconv.ParseBool(text)
				return err
			})
		}
	}
	flags.BoolVar(&opt.page, "page", false, "measure every figure of docs/benchmarks.md and the README")
	flags.BoolVar(&opt.quick, "quick", false, "small backlogs and no latency, for -baseline; with -page, a smoke test")
	flags.StringVar(&opt.binary, "binary", "", "the walpost binary to measure, instead of a new build")
	flags.IntVar(&opt.runs, "repeat", 1, fmt.Sprint("the number of rounds; for single, poll and -handover the default is ", pairedRounds))
	flags.IntVar(&opt.debeziumRounds, "debezium-rounds", 0, "Debezium drains a backlog only in so many of the last rounds; 0 in all")
	flags.IntVar(&opt.runs, "runs", 1, "the same as -repeat")
	flags.IntVar(&opt.events, "events", 500_000, "rows of the backlog, 100 in a transaction; with -packages the default is 1000")
	flags.IntVar(&opt.published, "published", 0, "rows that are in the table, and published, before the phase poll begins")
	flags.IntVar(&opt.single, "single", 250_000, "transactions of one row")
	flags.IntVar(&opt.big, "big", 1_000_000, "rows of the one large transaction, or of the update of -busy")
	flags.DurationVar(&opt.latency, "latency", 30*time.Second, "how long latency is measured, 0 not at all; with -far the default is 3s, with -busy 10s, with -effect 8s")
	flags.DurationVar(&opt.away, "away", 0, "stop Kafka for so long while the rows of -events are written, look at the relay's memory, and measure nothing else that -only does not name; 0 not at all")
	flags.IntVar(&opt.warmUp, "warm-up", 100_000, "rows that are drained before, so that the broker is warm; 0 none; with -packages the default is 10000")
	flags.StringVar(&opt.other, "other", "", "another walpost binary, which drains the same backlogs in each round and is compared with this build; in single, poll and -handover it replaces the baseline commit; use -repeat 20 or more, or 6 with -size")
	flags.BoolVar(&opt.tls, "tls", true, "readers and relays connect to PostgreSQL over TLS")
	flags.StringVar(&opt.baseline, "baseline", "", "results to compare with; the exit code is 1 if ratios or counts are worse")
	flags.StringVar(&opt.chart, "chart", "", "file for a picture (SVG) of the results; with -from nothing is measured")
	flags.StringVar(&opt.from, "from", "", "results to draw")
	flags.StringVar(&opt.json, "json", "", "file for the results")
	flags.StringVar(&opt.profile, "cpuprofile", "", "file for a CPU profile of the relay into the discarding sink, of its last drain")
	flags.StringVar(&opt.profiles, "profile", "", "folder for a CPU profile of each run of the product into Kafka; profiling costs a few percent")
	flags.BoolVar(&opt.ownReader, "own-reader", false, "measure the limit without pg_recvlogical")
	flags.Func("against", "debezium: a real Debezium drains the same backlogs, with its defaults and tuned; tuned: only the tuned one does; small-heap: the tuned one does with a heap of 256 MB; converters: walpost does with four connector files; converters,debezium: both do with these files; cloudevents: walpost does with CloudEvents and a filtered topic", opt.setAgainst)
	flags.Func("only", "phases to run, separated by commas: "+strings.Join(phases, ", ")+"; with -far: "+strings.Join(farParts, ", ")+"; with -busy: "+strings.Join(busyParts, ", ")+"; with -size: "+strings.Join(sizeParts, ", ")+"; with -growth: "+strings.Join(growthParts(), ", ")+"; with -packages: python, spring, go", func(list string) error {
		opt.only = strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
		return nil
	})
	flags.Func("jobs", "a regular expression that selects jobs of -growth by name", func(pattern string) (err error) {
		opt.jobs, err = regexp.Compile(pattern)
		return err
	})
	sizeRule := fmt.Sprint("a positive multiple of ", loadTransactions)
	isSize := func(n int) bool { return n > 0 && n%loadTransactions == 0 }
	isRate := func(n int) bool { return n > 0 && (n <= latencyRate || n%latencyRate == 0) }
	flags.Func("rows", "table sizes of -size's part jobs (default 1000000,10000000)", numbers(&opt.sizes, sizeRule, isSize))
	flags.Func("backlogs", "events of -size's backlogs (default 300000,3000000)", numbers(&opt.backlogs, sizeRule, isSize))
	flags.Func("rate", "events a second for latency (default 1000,20000)", numbers(&opt.rates, "1 to 1000, or a multiple of 1000", isRate))
	flags.Func("rtt", "round-trip times of -far in milliseconds (default 0,20,100,400; for the part postgres 1,20)", numbers(&opt.rtts, "a number of milliseconds", func(n int) bool { return n >= 0 }))
	return flags
}

// numbers returns a parser for a comma-separated list, which it stores sorted and without repetitions.
func numbers(into *[]int, rule string, valid func(int) bool) func(string) error {
	return func(list string) error {
		var found []int
		for text := range strings.SplitSeq(list, ",") {
			n, err := strconv.Atoi(text)
			if err != nil || !valid(n) {
				return fmt.Errorf("%q is not %s", text, rule)
			}
			found = append(found, n)
		}
		slices.Sort(found)
		*into = slices.Compact(found)
		return nil
	}
}

func (o *options) setAgainst(list string) error {
	known := map[string]*bool{"debezium": &o.debezium, "tuned": &o.tuned, "small-heap": &o.smallHeap, "converters": &o.converters, "cloudevents": &o.cloudEvents}
	for name := range strings.SplitSeq(list, ",") {
		if known[name] != nil {
			*known[name] = true
		} else if name != "" {
			return errors.New("there are debezium, tuned, small-heap, converters and cloudevents")
		}
	}
	return nil
}

// selectScenarios completes the selection, and rejects the flags and parts that it would ignore.
func (o *options) selectScenarios(given []string) error {
	if o.page {
		return onlyKnown(given, strings.Fields("page quick json binary tls chart"), "flags of -page")
	}
	for _, s := range scenarios {
		if !s.alone || !o.selected[s.name] {
			continue
		}
		if !slices.Contains(given, "latency") {
			o.latency = s.window
		}
		if s.events > 0 && !slices.Contains(given, "events") {
			o.events = s.events
		}
		if s.warmUp > 0 && !slices.Contains(given, "warm-up") {
			o.warmUp = s.warmUp
		}
		if len(o.only) == 0 {
			o.only = s.parts
		}
		allowed := strings.Fields(s.name + " " + s.flags + " " + commonFlags)
		return cmp.Or(onlyKnown(given, allowed, "flags of -"+s.name), onlyKnown(o.only, s.parts, "parts of -"+s.name))
	}
	o.selected["away"] = o.away > 0
	maps.DeleteFunc(o.selected, func(_ string, on bool) bool { return !on })
	if o.selected["application"] {
		maps.Copy(o.selected, map[string]bool{"insert": true, "require-event": true})
	}
	if len(o.only) == 0 && len(o.selected) == 0 {
		o.only = usual
		if o.quick {
			o.only = drainPhases
		}
	}
	for _, name := range o.only {
		o.selected[name] = name != phaseLatency || o.latency > 0
	}
	return onlyKnown(o.only, phases, "phases")
}

func onlyKnown(names, known []string, what string) error {
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("%q is not among the %s: %s", name, what, strings.Join(known, ", "))
		}
	}
	return nil
}

func (o *options) checkValues() error {
	switch {
	case min(o.events, o.single, o.big, o.runs) < 1, min(o.warmUp, o.published, o.debeziumRounds) < 0, min(o.latency, o.away) < 0:
		return errors.New("numbers must be positive")
	case o.events%rowsPerTx != 0, o.warmUp%rowsPerTx != 0:
		return fmt.Errorf("-events and -warm-up must be multiples of %d", rowsPerTx)
	case o.from != "" && o.chart == "":
		return errors.New("-from needs -chart")
	case o.other != "" && o.runs < 2:
		return errors.New("-other needs -repeat 2 or more")
	case o.binary != "" && o.profiles != "":
		return errors.New("-profile needs a new build, so it cannot be used with -binary")
	}
	return nil
}

func (o *options) checkScenarios(given []string) error {
	switch on := o.selected; {
	case (on["far"] || on["busy"]) && (o.converters || o.cloudEvents || o.smallHeap):
		return errors.New("-far and -busy take only -against debezium or tuned")
	case (on["effect"] || on["busy"]) && o.latency < time.Second:
		return errors.New("-effect and -busy need -latency 1s or more")
	case on["files"] && o.other == "":
		return errors.New("-files needs -other")
	case !on["size"] && (slices.Contains(given, "rows") || slices.Contains(given, "backlogs")):
		return errors.New("-rows and -backlogs need -size")
	case !on["growth"] && o.jobs != nil:
		return errors.New("-jobs needs -growth")
	case on["size"] && o.runs > 1:
		return onlyKnown(o.only, []string{phasePoll, partMarks}, "parts of -size that take -repeat and -other")
	}
	return nil
}

// resolvePaths makes paths absolute, because child processes run in another folder, and checks the binaries.
func (o *options) resolvePaths() (err error) {
	for _, path := range []*string{&o.profile, &o.profiles, &o.other, &o.binary} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err == nil && (path == &o.other || path == &o.binary) {
			_, err = exec.LookPath(*path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
