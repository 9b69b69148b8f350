package changes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

const (
	checkInterval   = 2 * time.Second  // postgres.poll_interval
	backfillPause   = 6 * time.Second  // how long the stream may wait for a backfill's snapshot
	statisticsDelay = 11 * time.Second // how long a backfill may wait for PostgreSQL's count of deleted rows
	cursorLease     = 10 * time.Second // how long a killed relay keeps its polling cursor
)

const connectorFile = `name=shop
connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=127.0.0.1
database.port=%d
database.user=%s
database.dbname=postgres
topic.prefix=shop
plugin.name=pgoutput
slot.name=%s
publication.name=walpost
publication.autocreate.mode=filtered
snapshot.mode=no_data
table.include.list=tenant_.*[.]outbox
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.topic.replacement=%s
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
`

// install creates the first tenants, runs "walpost init" and starts the relay.
func (r *round) install(ctx context.Context) error {
	count := 1 + stepsPerRound // each step may close a tenant
	if r.plan.layout == singleTable {
		count = 1
	}
	for range count {
		if err := r.exec(ctx, r.newTenant().sql(createSQL)); err != nil {
			return err
		}
	}
	if _, err := r.walpost(ctx, "init"); err != nil {
		return err
	}
	return r.startRelay()
}

// role returns the relay's role.
func (r *round) role() string {
	if r.plan.owner {
		return ownerRole
	}
	return relayRole
}

// environment returns the deployed configuration for a role, and writes its connector's file if it has one.
func (r *round) environment(role string) ([]string, error) {
	env := []string{
		"WALPOST_BROKERS=" + strings.Join(r.opt.Brokers, ","),
		"WALPOST_ADMIN_LISTEN=" + r.admin,
		"WALPOST_POLL_INTERVAL=" + checkInterval.String(),
		"WALPOST_BACKFILL_WAIT=" + backfillPause.String(),
		"WALPOST_DRAIN_TIMEOUT=5s",
		fmt.Sprint("WALPOST_STREAMING=", r.plan.number%2 == 0),
		fmt.Sprint("WALPOST_RETENTION_ONLY_WALPOST_DELETES=", r.plan.declared),
	}
	if r.plan.recovers {
		env = append(env, "WALPOST_ON_LOST_SLOT=recover")
	}
	table := "tenant_*.outbox"
	switch r.plan.layout {
	case singleTable:
		table = "tenant_a.outbox"
	case connector:
		path := filepath.Join(r.dir, role+"-"+r.slot+".properties")
		env = append(env, "WALPOST_DEBEZIUM="+path)
		if _, err := os.Stat(path); err == nil { // a starting relay may be reading it
			return env, nil
		}
		return env, os.WriteFile(path, fmt.Appendf(nil, connectorFile, r.server.Port(), role, r.slot, r.topic), 0o600)
	}
	return append(env, "WALPOST_DSN="+r.dsn(role), "WALPOST_SLOT="+r.slot, "WALPOST_SOURCE="+r.source, "WALPOST_TABLE="+table, "WALPOST_TOPIC="+r.topic), nil
}

// walpost runs a command with the relay's configuration and role. Only init and slot run as the tables' owner.
func (r *round) walpost(ctx context.Context, args ...string) (runner.Result, error) {
	role := r.role()
	if args[0] == "init" && role != ownerRole {
		args = append(args, "--grant-relay", role)
	}
	if args[0] == "init" || args[0] == "slot" {
		role = ownerRole
	}
	env, err := r.environment(role)
	if err != nil {
		return runner.Result{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.opt.Patience)
	defer cancel()
	began := time.Now()
	result, err := runner.Command(ctx, r.opt.Binary, env, args...)
	if args[0] != "status" {
		r.log.Printf("walpost %s: exit code %d after %.1f s\n%s%s", strings.Join(args, " "), result.Code, time.Since(began).Seconds(), result.Stdout, result.Stderr)
	}
	return result, err
}

// startRelay starts a relay unless one is running. Nothing restarts a relay that exits: that is the operator's job.
func (r *round) startRelay() (err error) {
	if r.relay == nil || !r.relay.Running() {
		r.relay, err = r.newRelay("relay.log")
	}
	return err
}

// newRelay starts a relay with the deployed configuration.
func (r *round) newRelay(logFile string, flags ...string) (*runner.Relay, error) {
	env, err := r.environment(r.role())
	if err != nil {
		return nil, err
	}
	r.log.Printf("starting the relay: %s %s", r.source, r.slot)
	return runner.Start(proc.Spec{
		Path: r.opt.Binary, Args: append([]string{"run"}, flags...), Env: env, Dir: r.dir, Log: filepath.Join(r.dir, logFile),
		Line: func(line string) {
			if strings.Contains(line, `"code":"`+disorderCode+`"`) { // the finding can come and go between two runs of status
				r.warned.Store(true)
			}
			if strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:") || strings.Contains(line, "DATA RACE") {
				r.abort(fmt.Errorf("the relay logged: %s", line))
			}
		},
	})
}

// signal returns the signal with which the step stops the relay.
func (s step) signal() syscall.Signal {
	if s.downtime == "kill" {
		return syscall.SIGKILL
	}
	return syscall.SIGTERM
}

// stopRelay signals the relay, if one is running, and waits for its exit.
func (r *round) stopRelay(signal syscall.Signal) {
	if r.relay == nil || !r.relay.Running() {
		return
	}
	_ = r.relay.Signal(signal) // it may have just exited
	select {
	case <-r.relay.Done():
	case <-time.After(r.opt.Patience):
		r.abort(fmt.Errorf("the relay did not exit within %s of a signal", r.opt.Patience))
		r.relay.End(syscall.SIGKILL)
	}
	r.log.Printf("the relay was %s", signal)
	if signal == syscall.SIGKILL && !r.leftExactOffsets() {
		r.killed = time.Now()
	}
	if signal == syscall.SIGKILL && r.source == "poll" {
		r.history.interruptions = append(r.history.interruptions, period{time.Now(), time.Now().Add(cursorLease)})
	}
}

// leftExactOffsets reports whether the next relay will recognize a killed one's records in every table.
func (r *round) leftExactOffsets() bool {
	ctx, cancel := context.WithTimeout(context.Background(), r.opt.Patience)
	defer cancel()
	const sql = `select coalesce(bool_and(exact_lsn is not distinct from lsn and exact_epoch = epoch), false) from walpost.checkpoint`
	var exact bool
	if err := r.db.QueryRow(ctx, sql).Scan(&exact); err != nil {
		r.abort(err)
	}
	return exact
}
