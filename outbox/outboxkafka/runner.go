package outboxkafka

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

// Runner is one member of a consumer group.
type Runner struct {
	opt       Options
	log       *slog.Logger
	consumer  *outbox.Consumer
	processor processor
	ignored   ignoredKinds

	retryEvery    time.Duration // the interval between checks for due parked events
	storeEvery    time.Duration // the interval between writes of the handlers' types
	bookmarkEvery time.Duration // the least time between two writes of a partition's bookmark
	abandonAfter  time.Duration // how long to wait for a handler whose context has ended

	running         atomic.Bool
	lost            atomic.Int64 // records that were removed unread
	missingTopics   atomic.Int64
	partitionCounts map[string]int // by topic, as seen before the last join

	mu          sync.Mutex
	assignments []*assignment
	outside     lastError // what keeps the runner out of the group
	commits     lastError // of the assignments' offsets
}

// Run applies the topics' events until ctx ends. It combines New and Runner.Run.
// db is a *pgxpool.Pool, or another outbox.Beginner that is safe for concurrent use.
func Run(ctx context.Context, db outbox.Beginner, o Options) error {
	r, err := New(db, o)
	if err != nil {
		return err
	}
	return r.Run(ctx)
}

// RunSQL is Run for database/sql. It combines NewSQL and Runner.Run. With Options.Handlers, h may be nil.
func RunSQL(ctx context.Context, db *sql.DB, o Options, h outbox.SQLHandler) error {
	r, err := NewSQL(db, o, h)
	if err != nil {
		return err
	}
	return r.Run(ctx)
}

// New returns a Runner on pgx, for a program that needs health checks or metrics. It checks the options, and does not connect.
func New(db outbox.Beginner, o Options) (*Runner, error) {
	r, err := newRunner(o, o.Handler != nil)
	if err != nil {
		return nil, err
	}
	if r.consumer, err = outbox.NewConsumer(db, r.opt.Consumer); err != nil {
		return nil, err
	}
	if hs, ok := r.opt.Consumer.Handlers.(*outbox.Handlers[pgx.Tx]); ok && o.Handler == nil {
		o.Handler = hs.Handle
	}
	r.processor = pgxProcessor{r.consumer, o.Handler}
	return r, nil
}

// NewSQL is New for database/sql. Raise db's SetMaxIdleConns to the number of handlers
// that run at once, since its default of 2 makes them reconnect.
func NewSQL(db *sql.DB, o Options, h outbox.SQLHandler) (*Runner, error) {
	if o.Handler != nil {
		return nil, o.invalid("Options.Handler is for pgx", "leave it nil, and pass the SQLHandler as the last argument")
	}
	r, err := newRunner(o, h != nil)
	if err != nil {
		return nil, err
	}
	if r.consumer, err = outbox.NewSQLConsumer(db, r.opt.Consumer); err != nil {
		return nil, err
	}
	if hs, ok := r.opt.Consumer.Handlers.(*outbox.Handlers[*sql.Tx]); ok && h == nil {
		h = hs.Handle
	}
	r.processor = sqlProcessor{r.consumer, h}
	return r, nil
}

func newRunner(o Options, hasHandler bool) (*Runner, error) {
	o.setDefaults()
	if err := o.validate(hasHandler); err != nil {
		return nil, err
	}
	r := &Runner{
		opt: o, log: o.Log.With("group", o.Group),
		retryEvery: 5 * time.Second, storeEvery: time.Minute, bookmarkEvery: 5 * time.Second, abandonAfter: 10 * time.Second,
	}
	r.opt.Consumer.Progress = r.progress
	return r, nil
}

// Consumer returns the runner's consumer, for metrics and for an operator's decisions about parked events.
func (r *Runner) Consumer() *outbox.Consumer { return r.consumer }

// Run consumes until ctx ends; then it drains, commits and returns nil. It logs and waits out temporary faults of
// the brokers and the database. It returns an error only if waiting cannot help, as with a refused password.
func (r *Runner) Run(ctx context.Context) error {
	if !r.running.CompareAndSwap(false, true) {
		return r.opt.invalid("already running", "create a separate runner with New for each group member")
	}
	defer r.running.Store(false)
	r.noteOutside()
	if err := r.awaitDatabase(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	var upkeep sync.WaitGroup
	defer r.awaitHandlers(&upkeep, 0)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	upkeep.Go(func() { r.retryParked(ctx) })
	upkeep.Go(func() { r.storeHandlers(ctx) })
	upkeep.Go(func() { r.sweep(ctx) })

	for {
		if err := r.awaitTopics(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		if err := r.runMember(ctx); err != nil || ctx.Err() != nil {
			return err
		}
	}
}

// awaitDatabase registers the consumer. Until that succeeds, the partitions are left to other members.
func (r *Runner) awaitDatabase(ctx context.Context) error {
	for wait := newBackoff(); ; {
		err := r.consumer.Join(ctx, r.opt.Group)
		if err == nil || errors.Is(err, outbox.ErrNameTaken) {
			return err
		}
		if ctx.Err() == nil && r.noteJoinStep(err) {
			r.log.WarnContext(ctx, "the consumer's tables are not ready", errorAttrs(err)...)
		}
		if !sleep(ctx, wait.next()) {
			return nil
		}
	}
}

// awaitHandlers waits for goroutines whose handlers' contexts end within the drain time. It abandons
// a handler that does not return, which would otherwise block the rebalance or the shutdown.
func (r *Runner) awaitHandlers(running *sync.WaitGroup, drain time.Duration) {
	ended := make(chan struct{})
	go func() {
		running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(drain + r.abandonAfter):
		r.log.Error("a handler did not return after its context was canceled; abandoning it and rolling back its transaction",
			"hint", "pass the handler's context to every blocking call")
	}
}
