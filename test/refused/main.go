package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

type options struct {
	rate       int
	aggregates int
	phase      time.Duration
	apart      time.Duration
	kill       time.Duration
	missing    time.Duration
	pg         int
	out        io.Writer
}

func parse(args []string, out io.Writer) (o options, err error) {
	o.out = out
	flags := flag.NewFlagSet("refused", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.IntVar(&o.rate, "rate", 2000, "events a `second`")
	flags.IntVar(&o.aggregates, "aggregates", 1000, "`number` of aggregates")
	flags.DurationVar(&o.phase, "phase", 40*time.Second, "how long the load is measured before, and with, the refused events")
	flags.DurationVar(&o.apart, "apart", 0, "`time` between two refused events; 0: all 15 MB come at once")
	flags.DurationVar(&o.kill, "kill", 0, "kill the relay with SIGKILL so `often`; 0: never")
	flags.DurationVar(&o.missing, "topic-missing-after", 0, "quarantine.topic_missing_after; 0: its default")
	flags.IntVar(&o.pg, "pg", 0, "`major` version of PostgreSQL; 0: any")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || o.rate < 100 || o.aggregates < 100 || o.phase <= 0 {
		return o, errors.New("wrong flags: the rate and the aggregates are 100 at least")
	}
	return o, nil
}

func main() {
	o, err := parse(os.Args[1:], os.Stdout)
	if errors.Is(err, flag.ErrHelp) {
		os.Exit(0)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "refused:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "refused:", err)
		stop()
		os.Exit(1) //nolint:gocritic // stop was called
	}
}

// The phases are the events' types.
const (
	warmUp = "WarmUp"
	before = "Before"
	during = "During"
	after  = "After"
)

// run is all of it.
func run(ctx context.Context, o options) (err error) {
	a, err := newArena(ctx, o)
	defer func() { err = errors.Join(err, a.close()) }()
	if err != nil {
		return err
	}
	a.say("%s and %s; %d events a second over %d aggregates", a.pg, a.kafka, o.rate, o.aggregates)
	if err := a.start(); err != nil {
		return err
	}
	l := a.startLoad(ctx)
	defer l.stop()
	if err := l.begin(ctx); err != nil {
		return err
	}
	if err := retry.Wait(ctx, o.phase/4); err != nil {
		return err
	}
	l.phase.Store(before)
	if err := l.take(ctx); err != nil {
		return err
	}
	if err := retry.Wait(ctx, o.phase); err != nil {
		return err
	}
	l.phase.Store(during)
	if err := l.refuse(ctx); err != nil {
		return err
	}
	at, err := a.walEnd(ctx)
	if err != nil {
		return err
	}
	if err := retry.Wait(ctx, o.phase); err != nil {
		return err
	}
	l.phase.Store(after)
	if err := a.passed(ctx, at); err != nil {
		return err
	}
	if err := a.operate(ctx); err != nil {
		return err
	}
	if err := l.stop(); err != nil {
		return err
	}
	if at, err = a.walEnd(ctx); err == nil {
		err = a.passed(ctx, at)
	}
	if err != nil {
		return err
	}
	return a.judge(ctx)
}
