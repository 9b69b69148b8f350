package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/walpost/walpost/test/chaos/changes"
)

const changesUsage = `change tables, publication, slot and source instead of breaking servers; "-changes -h" lists this mode's flags`

// parseChanges reads the flags of the mode -changes.
func parseChanges(args []string) (changes.Options, error) {
	o := changes.Options{Out: os.Stderr}
	flags := flag.NewFlagSet("chaos -changes", flag.ContinueOnError)
	flags.Bool("changes", true, "select this mode")
	count := flags.Int("rounds", 20, "number of `rounds`")
	flags.Func("only", "run only the rounds with these comma-separated `numbers`", func(list string) error {
		for text := range strings.SplitSeq(list, ",") {
			number, err := strconv.Atoi(text)
			if err != nil || number < 1 || slices.Contains(o.Rounds, number) {
				return errors.New("expected distinct positive numbers, such as 3,17")
			}
			o.Rounds = append(o.Rounds, number)
		}
		return nil
	})
	flags.Func("kafka", "use the plaintext brokers at these `addresses` instead of starting one", func(list string) error {
		o.Brokers = strings.Split(list, ",")
		return nil
	})
	flags.Func("walpost", "`binary` to test instead of one that is built now", func(path string) (err error) {
		o.Binary, err = filepath.Abs(path)
		return err
	})
	flags.Uint64Var(&o.Seed, "seed", 1, "`seed` of the rounds")
	flags.IntVar(&o.Parallel, "parallel", 8, "`number` of rounds that run at a time")
	flags.IntVar(&o.Major, "pg", 0, "PostgreSQL major `version`; 0 takes what is installed")
	flags.DurationVar(&o.Patience, "patience", 90*time.Second, "how long the operator tries to reach a healthy status")
	flags.DurationVar(&o.Slack, "slack", 10*time.Second, "how much longer than a backfill's pause an untouched table may wait")
	flags.BoolVar(&o.SecondFaults, "second-faults", false, "draw only rounds with a second fault during an automatic recovery")
	flags.BoolVar(&o.Keep, "keep", false, "also keep the logs of rounds that pass")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 || *count < 1 || o.Parallel < 1 || o.Patience <= 0 || o.Slack <= 0 {
		return o, errors.New("-changes takes only flags, and -rounds, -parallel, -patience and -slack must be positive")
	}
	if o.Rounds == nil {
		for i := range *count {
			o.Rounds = append(o.Rounds, i+1)
		}
	}
	return o, nil
}

// runChanges runs the mode -changes, and returns the exit code.
func runChanges(args []string) int {
	o, err := parseChanges(args)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := changes.Run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return 1
	}
	return 0
}
