package changes

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	database  = "postgres"
	ownerRole = "app"
	relayRole = "relay"
)

// round is one installation, from its creation to its verdict.
type round struct {
	opt   Options
	plan  plan
	dir   string
	log   *log.Logger
	abort context.CancelCauseFunc

	server *pgserver.Server
	db     *pgx.Conn // the owner's session, which makes the changes
	topic  string
	admin  string
	relay  *runner.Relay
	slot   string
	source string

	formerSlot string
	killed     time.Time // when the relay was last killed without exact offsets
	logged     []finding // the last status in the log

	// outage is when a change stopped all tables. It is zero once the operator has finished.
	outage       time.Time
	lastHealthy  time.Time
	warned       atomic.Bool // a finding has warned of disorder since lastHealthy
	quiet        bool        // the application has stopped
	transactions sync.WaitGroup
	inserts      atomic.Int64

	// schemaMu keeps the writer out while the round's own goroutine changes tenants.
	schemaMu sync.Mutex
	tenants  []*tenant

	readMu  sync.Mutex
	offsets map[int]int64

	historyMu sync.Mutex // guards the events and records
	history   history
}

// run plays and judges the round, and leaves its logs in r.dir.
func (r *round) run(ctx context.Context) verdict {
	ctx, cancel := context.WithTimeout(ctx, 10*r.opt.Patience)
	defer cancel()
	ctx, r.abort = context.WithCancelCause(ctx)
	err := r.playOnServers(ctx)
	r.history.unfinished = err != nil
	v := r.history.judge(r.mayWait())
	if errors.Is(err, errStuck) && ctx.Err() == nil {
		v.failures[stuck] = err.Error()
	} else if errors.Is(err, errDisturbed) && ctx.Err() == nil {
		v.failures[disturbed] = err.Error()
	} else if err != nil {
		v.failures[aborted] = errors.Join(err, context.Cause(ctx)).Error()
	}
	return v
}

// mayWait returns how long an event of the untouched table may take.
func (r *round) mayWait() time.Duration { return backfillPause + statisticsDelay + r.opt.Slack }

// playOnServers creates the round's PostgreSQL and topic, plays, and removes them.
func (r *round) playOnServers(ctx context.Context) (err error) {
	cleanup := context.WithoutCancel(ctx)
	if err := os.Mkdir(r.dir, 0o755); err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(r.dir, "round.log"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	r.log = log.New(file, "", log.Ltime|log.Lmicroseconds|log.LUTC)
	r.log.Printf("seed %d, %s", r.opt.Seed, r.plan)

	port, err := proc.ReservePort()
	if err != nil {
		return err
	}
	defer port.Release()
	r.admin = fmt.Sprintf("127.0.0.1:%d", port.Number)

	// The slot's name is unique too: the servers share a system identifier, and their relays would fence each other.
	r.topic = fmt.Sprintf("changes_%d_%x", r.plan.number, time.Now().UnixMicro())
	r.slot = r.topic
	r.source = "slot"
	r.offsets = map[int]int64{}
	if err := topic.Create(ctx, r.opt.Brokers, topic.Spec{Name: r.topic, Partitions: 2}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, topic.Delete(cleanup, r.opt.Brokers, r.topic)) }()

	settings := map[string]string{"shared_buffers": "16MB", "max_connections": "50", "jit": "off", "wal_init_zero": "off"}
	if r.server, err = pgserver.Start(ctx, pgserver.Options{Major: r.opt.Major, FsyncOff: true, Settings: settings}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.server.Close()) }()
	if err := r.createRoles(ctx); err != nil {
		return err
	}
	if r.db, err = pgx.Connect(ctx, r.dsn(ownerRole)); err != nil {
		return err
	}
	defer func() { _ = r.db.Close(cleanup) }()
	defer r.stopRelay(syscall.SIGKILL)
	if err := r.install(ctx); err != nil {
		return err
	}
	err = r.play(ctx)
	return errors.Join(err, r.saveEvidence(cleanup))
}

func (r *round) dsn(role string) string { return r.server.DSNAs(database, role, "") }

func (r *round) createRoles(ctx context.Context) error {
	db, err := pgx.Connect(ctx, r.server.DSN(database))
	if err != nil {
		return err
	}
	defer func() { _ = db.Close(ctx) }()
	_, err = db.Exec(ctx, `create role relay login replication; create role app login replication in role pg_signal_backend;
		alter database postgres owner to app`)
	return err
}

// play makes the changes under load, and completes the history.
func (r *round) play(ctx context.Context) error {
	writer, err := pgx.Connect(ctx, r.dsn(ownerRole))
	if err != nil {
		return err
	}
	defer func() { _ = writer.Close(ctx) }()
	stopWriting := r.repeat(ctx, 300*time.Millisecond, func() error { return r.writeEvents(ctx, writer) })
	stopWatching := r.repeat(ctx, time.Second, func() error { return r.readTopic(ctx) })
	err = r.takeSteps(ctx)
	stopWriting()
	r.quiet = true
	r.transactions.Wait()
	if err == nil && !await(ctx, 2*checkInterval, func() bool { return r.allAccountedFor(ctx) }) {
		err = r.operate(ctx, r.allAccountedFor)
	}
	r.history.ended = time.Now()
	r.stopRelay(syscall.SIGTERM)
	stopWatching()
	err = errors.Join(err, r.readTopic(ctx), r.readGaps(ctx))
	r.endIncident()
	return err
}

func (r *round) takeSteps(ctx context.Context) error {
	if !await(ctx, r.opt.Patience, func() bool { return r.hasFlowed(untouched, time.Time{}) }) {
		return errors.New("no event arrived before the first change")
	}
	r.interrupt(time.Time{})
	if r.plan.replicas {
		return r.takeStepsWithReplicas(ctx)
	}
	for i, s := range r.plan.steps {
		if err := r.takeStep(ctx, s, i == 0 || r.plan.steps[i-1].attended); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}

// takeStep makes one change. healthy says that the previous one has left nothing to do.
func (r *round) takeStep(ctx context.Context, s step, healthy bool) error {
	if !healthy && (s.isDeployment() || s.removesRows() && !r.awaitNotice(ctx, r.chooseTenant(s))) {
		if err := r.restoreFlow(ctx); err != nil {
			return err
		}
	}
	r.log.Printf("CHANGE %s", s)
	began := time.Now()
	if s.downtime != "" && !s.isDeployment() {
		r.stopRelay(s.signal())
		pause(ctx, 400*time.Millisecond) // leaves events from before the change in the WAL
	}
	err := s.apply(r, ctx, s)
	pause(ctx, s.pause)
	if err == nil && s.downtime != "" {
		err = r.startRelay()
	}
	if err == nil && s.second != "" {
		err = r.disturbRecovery(ctx, s)
	}
	r.interrupt(began)
	if err != nil || !s.attended {
		return err
	}
	return r.restoreFlow(ctx)
}

// interrupt records that the time from since, or from the start of an outage, until now is no wait of the relay's making.
func (r *round) interrupt(since time.Time) {
	if !r.outage.IsZero() && r.outage.Before(since) {
		since = r.outage
	}
	r.history.interruptions = append(r.history.interruptions, period{since, time.Now()})
}

// repeat calls f at an interval until stop is called, which lets a running call finish. An error aborts the round.
func (r *round) repeat(ctx context.Context, interval time.Duration, f func() error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			if err := f(); err != nil {
				r.abort(err)
			}
			pause(ctx, interval)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// await reports whether a condition comes true within the limit.
func await(ctx context.Context, limit time.Duration, condition func() bool) bool {
	for deadline := time.Now().Add(limit); !condition(); pause(ctx, 300*time.Millisecond) {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return false
		}
	}
	return true
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
