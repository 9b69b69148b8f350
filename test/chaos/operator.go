package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/runner"
)

// operator does what the relay asks for, and no more: it does not look for events
// that are missing.
type operator struct {
	bench *bench
	mu    sync.Mutex // two faults of a round may wait for the relay
	held  time.Time  // since when the relay has asked; zero if it does not
	tried bool       // another start did not help
	// How often something was done decides between ways that are all right.
	begun, closed int
	unwanted      sync.Map // ids of events that the operator has tried to discard; a restore does not make them forget
}

// operate is called again and again while the relay has to catch up.
func (o *operator) operate(ctx context.Context) error {
	b := o.bench
	if !b.operated.Load() {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if slices.ContainsFunc(b.standing(), (*instance).hasGivenUp) {
		return o.begin(ctx)
	}
	if ready := b.first.ready(ctx); ready.Reason != "publication" {
		o.held = time.Time{}
		return nil
	}
	if o.held.IsZero() {
		o.held = time.Now()
	}
	if time.Since(o.held) < operatorDelay {
		return nil
	}
	o.held = time.Time{}
	if !o.tried {
		o.tried = true
		b.count("operator: another start after a change of the publication")
		<-b.first.signal(syscall.SIGTERM)
		return nil
	}
	o.tried = false
	b.count("operator: a new slot after a change of the publication")
	b.first.stop(ctx, syscall.SIGTERM)
	err := b.servers.query(ctx, func(db *pgx.Conn) error {
		_, err := db.Exec(ctx, `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1`, slotName)
		return err
	})
	if err != nil {
		return err
	}
	return o.begin(ctx)
}

// settle waits until the relay has had the time to notice what happened, and is
// ready or shows a gap. Where a gap ends is known one look later.
func (o *operator) settle(ctx context.Context) error {
	deadline := time.Now().Add(o.bench.opt.patience)
	var since time.Time
	for ctx.Err() == nil {
		if err := o.operate(ctx); err != nil {
			return err
		}
		ready := o.bench.first.ready(ctx)
		switch {
		case ready.code != http.StatusOK && !strings.HasPrefix(ready.Reason, "gap") && (ready.Reason != "standby" || len(o.bench.peers) == 0):
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		case time.Since(since) > oneLook:
			return nil
		}
		if time.Now().After(deadline) {
			return finding{fmt.Errorf("the relay does not get over it: /readyz says %s; its last words:\n%s", ready, o.bench.first.tail(20))}
		}
		pause(ctx, 100*time.Millisecond)
	}
	return context.Cause(ctx)
}

// oneLook of the relay at the server, and a bit: see --poll-interval.
const oneLook = 2500 * time.Millisecond

// operatorDelay is how long the relay may take to get over it by itself.
const operatorDelay = 3 * time.Second

// begin makes the slot and starts the relay: with init, which leaves a gap open, or
// with recover, which waits for the relay to fill it.
func (o *operator) begin(ctx context.Context) error {
	b := o.bench
	command := []string{"init", "recover"}[o.begun%2]
	if b.servers.polls { // nothing is filled
		command = "init"
	}
	o.begun++
	b.count("operator: walpost " + command + ", and another start")
	if command == "init" {
		if err := b.servers.walpost(ctx, command); err != nil {
			return o.helpless(err)
		}
		return b.startStanding()
	}
	done := make(chan error, 1)
	go func() { done <- o.fill(ctx) }()
	for {
		pause(ctx, time.Second)
		select {
		case err := <-done:
			if err != nil {
				return o.helpless(err)
			}
			return nil
		default:
		}
		if err := b.first.start(); err != nil { // once more if it has ended because it came before the new slot
			return errors.Join(err, <-done)
		}
	}
}

// fill has the relay publish what is missing. A young table with rows that were rolled
// back cannot tell that it has everything; then the operator compares, as the judge does.
func (o *operator) fill(ctx context.Context) error {
	recovered := func() error {
		return o.bench.servers.walpost(ctx, "recover", "--wait", o.bench.opt.patience.String())
	}
	err := recovered()
	// Where the relay has closed the gap by itself, recover asks Kafka, which a fault may hide just then.
	again := func(err error) bool {
		return strings.Contains(err.Error(), "another gap was recorded in the meantime") || strings.Contains(err.Error(), "cannot determine yet whether")
	}
	for began := time.Now(); err != nil && again(err) && ctx.Err() == nil && time.Since(began) < 3*o.bench.opt.patience; {
		pause(ctx, 100*time.Millisecond)
		err = recovered()
	}
	if err != nil && strings.Contains(err.Error(), "went into quarantine during the recovery") { // the judge counts them there
		return nil
	}
	if err == nil || !strings.Contains(err.Error(), "--give-up") && !strings.Contains(err.Error(), "--confirm") {
		return err
	}
	o.bench.count("gaps: published, and closed by hand")
	return o.giveUp(ctx, "published, and compared by the bench")
}

// giveUp closes all gaps that are open, as an operator does who has looked at each.
func (o *operator) giveUp(ctx context.Context, reason string) error {
	for {
		open, err := o.bench.servers.openGaps(ctx)
		if err != nil || len(open) == 0 {
			return err
		}
		arguments := []string{"--give-up", reason}
		for _, g := range open {
			arguments = append(arguments, "--gap", strconv.FormatInt(g.id, 10))
		}
		err = o.bench.servers.walpost(ctx, "recover", arguments...)
		if err == nil || !strings.Contains(err.Error(), "there is no open gap") { // else the relay has filled one meanwhile
			return err
		}
	}
}

func (o *operator) helpless(err error) error {
	return finding{fmt.Errorf("the relay asks for an operator, and this does not help: %w; its last words:\n%s", err, o.bench.first.tail(10))}
}

// closeGaps has them filled by the relay, which is running, or gives them up.
func (o *operator) closeGaps(ctx context.Context, open []gap) error {
	b := o.bench
	fill := o.closed%2 == 0 && !b.servers.polls
	o.closed++
	b.count(fmt.Sprintf("gaps: shown, and closed; published: %v", fill))
	var err error
	if fill {
		err = o.fill(ctx)
	} else {
		err = o.giveUp(ctx, "the bench has seen it")
	}
	if err != nil {
		return o.helpless(err)
	}
	if err := o.settle(ctx); err != nil {
		return fmt.Errorf("all gaps are closed: %w", err)
	}
	if !fill {
		return nil
	}
	b.judge.filled(open)
	return b.judge.look(ctx, false)
}

func (i *instance) hasGivenUp() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.gaveUp
}

// readiness is an answer of /readyz; without one the code is 0.
type readiness struct {
	code   int
	body   string
	Reason string
}

func (r readiness) String() string {
	if r.code == 0 {
		return "nothing"
	}
	return fmt.Sprintf("%d %s", r.code, r.body)
}

func (i *instance) ready(ctx context.Context) readiness {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	code, body, err := runner.Get(ctx, fmt.Sprintf("127.0.0.1:%d", i.admin.Number), "/readyz")
	if err != nil {
		return readiness{}
	}
	ready := readiness{code: code, body: strings.Join(strings.Fields(string(body)), " ")}
	_ = json.Unmarshal(body, &ready) // another body has no reason
	return ready
}

// status is the exit code of "walpost status".
func (b *bench) status(ctx context.Context) int {
	ran, _ := runner.Command(ctx, b.servers.binary, nil, append([]string{"status", "--dsn", b.servers.primary().DSN(database),
		"--admin-listen", fmt.Sprintf("127.0.0.1:%d", b.first.admin.Number)}, b.servers.flags()...)...)
	b.note("walpost status: %s%s", ran.Stdout, ran.Stderr)
	return max(ran.Code, 0) // a command that did not run has shown no gap
}
