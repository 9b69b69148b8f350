package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	database = "postgres"
	role     = "relay"    // as in production. An administrator's role also checks the table's owners, which takes a third of a start
	prefix   = "refused." // of the topics
	columns  = "{partition: shard, timestamp: record_at}"
)

// topics that are there from the start.
var topics = []topic.Spec{
	{Name: prefix + "order", Partitions: 12, Config: map[string]string{"message.timestamp.type": "LogAppendTime", "max.message.bytes": "200000"}},
	{Name: prefix + "dated", Partitions: 3},
	{Name: prefix + "segmented", Partitions: 3, Config: map[string]string{"segment.bytes": "1048576", "max.message.bytes": "5000000"}},
	{Name: prefix + "sharded", Partitions: 3},
	{Name: prefix + closed, Partitions: 3},
	{Name: prefix + control, Partitions: 3, Config: map[string]string{"max.message.bytes": "5000000"}},
}

const (
	missing = "missing" // there is no such topic
	closed  = "closed"  // the relay may not write it
	control = "control" // takes all that the others refuse
)

// arena is the servers and the relay between them.
type arena struct {
	opt    options
	dir    string
	began  time.Time
	pg     *pgserver.Server
	kafka  *kafkaserver.Cluster
	admin  *kafka.Client
	binary string
	db     *pgx.Conn

	mu      sync.Mutex
	relay   *runner.Relay
	kills   int
	killing func() // ends the killing
}

func (a *arena) say(format string, args ...any) {
	fmt.Fprintf(a.opt.out, "%6.1f  %s\n", time.Since(a.began).Seconds(), fmt.Sprintf(format, args...))
}

func newArena(ctx context.Context, o options) (a *arena, err error) {
	a = &arena{opt: o, began: time.Now(), killing: func() {}}
	if a.dir, err = os.MkdirTemp("", "walpost-refused-"); err != nil {
		return a, err
	}
	if a.binary, err = testkit.BuildIn(ctx, a.dir, "cmd/walpost"); err != nil {
		return a, err
	}
	if a.pg, err = pgserver.Start(ctx, pgserver.Options{Major: o.pg, FsyncOff: true, Settings: map[string]string{"track_commit_timestamp": "on"}}); err != nil {
		return a, err
	}
	if a.kafka, err = kafkaserver.Start(ctx, kafkaserver.Options{SASL: true, Authorizer: true}); err != nil {
		return a, err
	}
	a.admin = &kafka.Client{Addr: kafka.TCP(a.kafka.Addr()...), Transport: &kafka.Transport{MetadataTTL: 200 * time.Millisecond}, Timeout: 30 * time.Second}
	for _, spec := range topics {
		if err := topic.Create(ctx, a.kafka.Addr(), spec); err != nil {
			return a, err
		}
	}
	if a.db, err = pgx.Connect(ctx, a.pg.DSN(database)); err != nil {
		return a, err
	}
	if err := a.grant(ctx); err != nil {
		return a, err
	}
	for name, text := range map[string]string{"password": kafkaserver.Password, "mapped.yaml": config(columns), "plain.yaml": config("{timestamp: record_at}"), "first.yaml": config("{}")} {
		if err := os.WriteFile(filepath.Join(a.dir, name), []byte(text), 0o600); err != nil {
			return a, err
		}
	}
	if _, _, err := a.runWith(ctx, "first.yaml", "init", "--create-table"); err != nil {
		return a, err
	}
	_, err = a.db.Exec(ctx, strings.Join(append([]string{
		"alter table outbox_events add column shard text, add column record_at timestamptz, drop constraint outbox_events_aggregate_type_check",
		"create role " + role + " login replication", "grant select on outbox_events to " + role,
	}, checkpoint.Grants(role)...), "; "))
	return a, err
}

func config(columns string) string {
	return "postgres:\n  tables:\n    - name: public.outbox_events\n      columns: " + columns + "\n"
}

// grant lets the relay do what it needs, but for one topic.
func (a *arena) grant(ctx context.Context) error {
	entries := []kafka.ACLEntry{
		acl(kafka.ResourceTypeTopic, prefix+closed, kafka.PatternTypeLiteral, kafka.ACLOperationTypeRead), // else a kill may repeat its events
		acl(kafka.ResourceTypeTransactionalID, "walpost-", kafka.PatternTypePrefixed, kafka.ACLOperationTypeWrite),
		acl(kafka.ResourceTypeGroup, "walpost-", kafka.PatternTypePrefixed, kafka.ACLOperationTypeRead),
	}
	for _, name := range []string{"order", "dated", "segmented", "sharded", missing, "mended", control} {
		for _, operation := range []kafka.ACLOperationType{kafka.ACLOperationTypeWrite, kafka.ACLOperationTypeRead} {
			entries = append(entries, acl(kafka.ResourceTypeTopic, prefix+name, kafka.PatternTypeLiteral, operation))
		}
	}
	return a.allow(ctx, entries)
}

func acl(kind kafka.ResourceType, name string, pattern kafka.PatternType, operation kafka.ACLOperationType) kafka.ACLEntry {
	return kafka.ACLEntry{
		ResourceType: kind, ResourceName: name, ResourcePatternType: pattern,
		Principal: "User:" + kafkaserver.User, Host: "*", Operation: operation, PermissionType: kafka.ACLPermissionTypeAllow,
	}
}

func (a *arena) allow(ctx context.Context, entries []kafka.ACLEntry) error {
	response, err := a.admin.CreateACLs(ctx, &kafka.CreateACLsRequest{ACLs: entries})
	if err == nil {
		err = errors.Join(response.Errors...)
	}
	return err
}

// flags are those of every command of walpost.
func (a *arena) flags(file, dsn string) []string {
	return []string{
		"--config", filepath.Join(a.dir, file), "--dsn", dsn, "--brokers", strings.Join(a.kafka.SASLAddr(), ","), "--topic", prefix + "<aggregate_type>",
	}
}

// run runs a command to its end.
func (a *arena) run(ctx context.Context, args ...string) (stdout, stderr string, err error) {
	return a.runWith(ctx, "mapped.yaml", args...)
}

func (a *arena) runWith(ctx context.Context, file string, args ...string) (stdout, stderr string, err error) {
	ran, err := runner.Command(ctx, a.binary, nil, append(args, a.flags(file, a.pg.DSN(database))...)...)
	return ran.Stdout, ran.Stderr, err
}

// start runs the relay, and kills it now and then.
func (a *arena) start() error {
	if err := a.launch("mapped.yaml"); err != nil || a.opt.kill == 0 {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		for retry.Wait(ctx, a.opt.kill) == nil {
			if err := a.restart("", syscall.SIGKILL); err != nil {
				a.say("the relay does not start: %v", err)
				return
			}
			a.mu.Lock()
			a.kills++
			a.mu.Unlock()
		}
	})
	a.killing = func() {
		cancel()
		done.Wait()
	}
	return nil
}

// launch starts a process. The mutex is held, or no other goroutine runs yet.
func (a *arena) launch(file string) error {
	args := append([]string{"run"}, a.flags(file, a.pg.DSNAs(database, role, ""))...)
	args = append(args, "--admin-listen", "off", "--log-format", "json", "--kafka-sasl-mechanism", "SCRAM-SHA-256",
		"--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", filepath.Join(a.dir, "password"))
	if a.opt.missing > 0 {
		args = append(args, "--quarantine-topic-missing-after", a.opt.missing.String())
	}
	relay, err := runner.Start(proc.Spec{Path: a.binary, Args: args, Env: os.Environ(), Dir: a.dir, Log: filepath.Join(a.dir, "relay.log")})
	if err == nil {
		a.relay = relay
	}
	return err
}

// restart ends the relay in that way, and starts it again; with another file if one is
// named.
func (a *arena) restart(file string, s syscall.Signal) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if file == "" {
		file = filepath.Base(a.relay.Args[2])
	}
	a.relay.End(s)
	return a.launch(file)
}

func (a *arena) walEnd(ctx context.Context) (lsn string, err error) {
	err = a.db.QueryRow(ctx, `select pg_current_wal_insert_lsn()::text`).Scan(&lsn)
	return lsn, err
}

// patience is how long anything may take.
const patience = 3 * time.Minute

// passed waits until the slot has confirmed a position.
func (a *arena) passed(ctx context.Context, lsn string) error {
	for deadline := time.Now().Add(patience); ; {
		var passed bool
		var lag string
		err := a.db.QueryRow(ctx, `select confirmed_flush_lsn >= $1::pg_lsn, pg_size_pretty(pg_current_wal_lsn() - confirmed_flush_lsn) from pg_replication_slots`, lsn).Scan(&passed, &lag)
		if err != nil {
			return err
		}
		if passed {
			a.say("the slot has moved past %s, and is %s behind", lsn, lag)
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the slot does not reach %s; the relay's last words:\n%s", lsn, a.tail())
		}
		if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func (a *arena) tail() string { return proc.Tail(filepath.Join(a.dir, "relay.log"), 20) }

func (a *arena) close() error {
	a.killing()
	if a.relay != nil {
		a.relay.End(syscall.SIGKILL)
	}
	var errs []error
	if a.db != nil {
		_ = a.db.Close(context.Background())
	}
	if a.admin != nil {
		a.admin.Transport.(*kafka.Transport).CloseIdleConnections()
	}
	if a.kafka != nil {
		errs = append(errs, a.kafka.Close())
	}
	if a.pg != nil {
		errs = append(errs, a.pg.Close())
	}
	return errors.Join(append(errs, os.RemoveAll(a.dir))...)
}
