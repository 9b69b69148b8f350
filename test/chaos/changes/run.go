package changes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
)

// Options configures a run.
type Options struct {
	Seed     uint64
	Rounds   []int         // the numbers of the rounds to run
	Parallel int           // how many run at a time
	Binary   string        // empty: build one
	Brokers  []string      // empty: start a broker
	Major    int           // PostgreSQL's version; 0: the installed one
	Patience time.Duration // how long the operator tries to reach a healthy status
	Slack    time.Duration // how much longer than a backfill's pause an event may take
	Keep     bool          // keep the logs of rounds that pass
	// SecondFaults draws only rounds with a second fault during a recovery.
	SecondFaults bool
	Out          io.Writer
}

// Run plays the rounds, and prints the result of each and a summary. If rounds fail, the error has the command that repeats them.
func Run(ctx context.Context, o Options) (err error) {
	dir, err := os.MkdirTemp("", "walpost-changes-")
	if err != nil {
		return err
	}
	total := summary{out: o.Out, began: time.Now(), byKind: map[kind][]int{}}
	defer func() {
		if len(total.failed) == 0 && !o.Keep {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	if o.Binary == "" {
		if o.Binary, err = testkit.BuildIn(ctx, dir, "cmd/walpost"); err != nil {
			return err
		}
	}
	if len(o.Brokers) == 0 {
		kafka, startErr := kafkaserver.Start(ctx, kafkaserver.Options{Brokers: 1})
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, kafka.Close()) }()
		o.Brokers = kafka.DirectAddr()
	}
	var group errgroup.Group
	group.SetLimit(o.Parallel)
	for _, number := range o.Rounds {
		group.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			began := time.Now()
			r := &round{opt: o, plan: drawPlan(o.Seed, number, o.SecondFaults), dir: filepath.Join(dir, fmt.Sprint(number))}
			v := r.run(ctx)
			if ctx.Err() != nil { // an interrupted round has no verdict
				return context.Cause(ctx)
			}
			total.add(r, v, time.Since(began))
			if len(v.failures) > 0 || o.Keep {
				return nil
			}
			return os.RemoveAll(r.dir)
		})
	}
	err = group.Wait()
	total.print()
	if err != nil || len(total.failed) == 0 {
		return err
	}
	return fmt.Errorf("repeat the failed rounds with: go run ./test/chaos -changes -second-faults=%t -seed %d -pg %d -only %s",
		o.SecondFaults, o.Seed, o.Major, strings.Join(total.failed, ","))
}

// summary adds up the verdicts of a run.
type summary struct {
	out   io.Writer
	began time.Time

	mu     sync.Mutex
	rounds int
	sum    verdict
	failed []string
	byKind map[kind][]int
}

func (s *summary) say(format string, args ...any) { _, _ = fmt.Fprintf(s.out, format+"\n", args...) }

// add counts and prints a round's verdict.
func (s *summary) add(r *round, v verdict, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rounds++
	s.sum.events += v.events
	s.sum.inGaps += v.inGaps
	s.sum.warned += v.warned
	s.sum.longestWait = max(s.sum.longestWait, v.longestWait)
	result := "ok  "
	if len(v.failures) > 0 {
		result = "FAIL"
		s.failed = append(s.failed, fmt.Sprint(r.plan.number))
	}
	s.say("%s %s [%.0f s; %s]", result, r.plan, took.Seconds(), v)
	for _, k := range kinds {
		if text, failed := v.failures[k]; failed {
			s.byKind[k] = append(s.byKind[k], r.plan.number)
			s.say("     %s: %s", k, text)
		}
	}
	if len(v.failures) > 0 || r.opt.Keep {
		s.say("     logs: %s", r.dir)
	}
}

func (s *summary) print() {
	s.say("\n%d of %d rounds failed in %s; %s", len(s.failed), s.rounds, time.Since(s.began).Round(time.Second), s.sum)
	for _, k := range kinds {
		slices.Sort(s.byKind[k])
		s.say("%-40s %3d rounds %v", k, len(s.byKind[k]), s.byKind[k])
	}
}
