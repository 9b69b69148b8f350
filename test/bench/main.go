package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit"

	"github.com/walpost/walpost/internal/testkit/proc"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run returns the exit code: 1 when a floor was missed or something failed, 2 for wrong flags.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	opt, err := parse(args, stderr)
	var baseline *Report
	if err == nil && opt.baseline != "" {
		baseline, err = readBaseline(opt)
	}
	code := 1
	switch {
	case err != nil:
		code = 2
	case opt.from != "":
		err = drawChart(opt.from, opt.chart)
	default:
		err = bench(ctx, opt, baseline, stdout, stderr)
	}
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return 0
	}
	_, _ = fmt.Fprintln(stderr, "error:", err)
	return code
}

// bench builds the programs, runs the selected scenarios and judges their results.
func bench(ctx context.Context, opt options, baseline *Report, stdout, stderr io.Writer) (err error) {
	begun := time.Now()
	say := func(format string, args ...any) {
		_, _ = fmt.Fprintf(stderr, "%5.1f s  %s\n", time.Since(begun).Seconds(), fmt.Sprintf(format, args...))
	}
	entries, err := plan(opt)
	if err != nil {
		return err
	}
	report := &Report{Format: reportFormat, At: begun.UTC(), Machine: describeMachine(), TLS: opt.tls}
	if report.Build, report.OtherBuild, err = describeBuilds(ctx, opt); err != nil {
		return err
	}
	if err := report.writeTo(opt.json); err != nil { // a wrong path fails before the measurements
		return err
	}
	dir, err := proc.NewDir(ctx, "bench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Remove()) }()
	built, err := buildPrograms(ctx, dir.Path, opt, entries)
	if err != nil {
		return err
	}
	if built.baselineBinary != "" {
		report.OtherBuild = Build{Commit: testkit.BaselineCommit}
	}
	say("the programs are built")
	if opt.page && !opt.quick {
		if err := awaitQuiet(ctx, say); err != nil {
			return err
		}
	}
	measure := func(e entry) Result { return runScenario(ctx, e, built, &report.Machine, say) }
	errs := []error{report.collect(ctx, entries, measure, opt.json, stdout)}
	sized := !opt.quick || baseline == nil && !opt.page // the floors are for the full size
	for _, result := range report.Results {
		errs = append(errs, result.failure(sized))
	}
	if baseline != nil {
		comparison := compare(baseline, report)
		errs = append(errs, comparison.print(stdout), comparison.failure(true))
	}
	if opt.chart != "" {
		errs = append(errs, os.WriteFile(opt.chart, []byte(chart(report)), 0o644))
	}
	return errors.Join(append(errs, report.printSetup(stdout))...)
}

// collect measures each entry, also after one has failed, and stores and prints its result at once.
func (r *Report) collect(ctx context.Context, entries []entry, measure func(entry) Result, path string, w io.Writer) (err error) {
	for _, e := range entries {
		if ctx.Err() != nil {
			return errors.Join(err, context.Cause(ctx))
		}
		result := measure(e)
		r.Results = append(r.Results, result)
		err = errors.Join(err, r.writeTo(path), result.print(w))
	}
	return err
}

// runScenario runs one entry on new servers, stops them, and notes their versions in machine.
func runScenario(ctx context.Context, e entry, built programs, machine *Machine, say func(string, ...any)) (result Result) {
	say("scenario %s", e.name)
	result = Result{Scenario: e.name, Flags: strings.Join(e.opt.args, " ")}
	r := &rig{programs: built, opt: e.opt, machine: machine, say: say}
	if e.needs.has(needBaseline) {
		r.other = cmp.Or(r.other, r.baselineBinary)
	}
	before := sampleMachine()
	var err error
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
		result.Load = sampleMachine().since(before)
		if err = errors.Join(err, before.err, r.close()); err != nil {
			result.Error = err.Error()
		}
	}()
	if err = r.open(ctx, e.needs); err == nil {
		result.Sheets, result.Floors, err = e.run(ctx, r)
	}
	result.Sheets = slices.DeleteFunc(result.Sheets, func(s *Sheet) bool { return len(s.Rows) == 0 })
	return result
}
