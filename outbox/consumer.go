package outbox

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
	"time"
)

// Consumer applies each event once. It is safe for concurrent use, and keeps the order in
// which it is given the events of an aggregate.
type Consumer struct {
	opt      ConsumerOptions
	db       database
	pipeline *pipeline // nil if BEGIN needs its own round trip
	sql      statements

	firstVersionUnset bool // opt.FirstVersion is the default

	now        func() time.Time
	sleep      func(context.Context, time.Duration) error
	abortAfter time.Duration // how long a handler keeps its transaction after its context has ended
	slowAfter  time.Duration // how long an event runs before it is logged

	expectRepeats   atomic.Bool // the last message was a repeat, so the next one probably is
	noBookmarks     atomic.Bool // the tables are older than version 10
	hasFirstColumns atomic.Bool // OpenPartition found the columns of version 13
	hasPositions    atomic.Bool // checkLateStart found a row in consumer_positions
	missingFirst    sync.Once   // warns that an aggregate's first versions have not arrived
	failures        failures
	types           storedTypes
	gate            gate

	pin          atomic.Pointer[serverPin] // nil unless PinServer is in effect
	unidentified sync.Once                 // warns that the server's identity cannot be read

	mu           sync.Mutex
	serialGuards map[topicPartition]*serialGuard
	workerGuards map[topicPartition]*workerGuard
	lateStarts   map[topicPartition]*bool
	ignoredTypes map[string]bool // those that were logged
}

type topicPartition struct {
	topic     string
	partition int32
}

// NewConsumer returns a consumer on pgx. It checks the options, and does not connect.
func NewConsumer(db Beginner, o ConsumerOptions) (*Consumer, error) {
	if db == nil {
		return nil, o.invalid("the database is nil", "pass a *pgxpool.Pool, or another Beginner")
	}
	if o.SQLIsolation != sql.LevelDefault {
		return nil, o.invalid("SQLIsolation applies only to database/sql", "wrap the pool with BeginWith")
	}
	return newConsumer(pgxDatabase{db}, newPipeline(db), o)
}

func newConsumer(db database, p *pipeline, o ConsumerOptions) (*Consumer, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	schema, err := prefix(o.Schema)
	if err != nil {
		return nil, err
	}
	firstVersionUnset := o.FirstVersion == 0
	o.setDefaults()
	c := &Consumer{
		opt:          o,
		db:           db,
		pipeline:     p,
		sql:          newStatements(schema, &o),
		now:          time.Now,
		sleep:        sleep,
		abortAfter:   5 * time.Second,
		slowAfter:    time.Minute,
		serialGuards: map[topicPartition]*serialGuard{},
		workerGuards: map[topicPartition]*workerGuard{},
		lateStarts:   map[topicPartition]*bool{},
		ignoredTypes: map[string]bool{},

		firstVersionUnset: firstVersionUnset,
	}
	if o.Concurrent {
		c.gate.maxHold = maxConcurrentHold
	}
	c.types.encoded = "{}"
	if o.Handlers == nil {
		return c, nil
	}
	if err := o.Handlers.check(db); err != nil {
		return nil, o.invalid(err.Error(), "call outbox.On first, with a Handlers[pgx.Tx] for pgx, or a Handlers[*sql.Tx] for database/sql")
	}
	c.types.encoded, err = o.Handlers.encode()
	return c, err
}

// checksVersion reports whether the message must be its aggregate's next version.
func (c *Consumer) checksVersion(m *Message) bool {
	return m.Version > 0 && c.opt.Versions != IgnoreVersions
}

// storesID reports whether the message gets a row in processed_events.
func (c *Consumer) storesID(m *Message) bool {
	return c.opt.Dedup != ByVersion || !c.checksVersion(m)
}

// inTx runs f in its own transaction. An error names the action.
func (c *Consumer) inTx(ctx context.Context, action string, f func(transaction) error) error {
	if err := transact(ctx, c.db.begin, f); err != nil {
		return missing(action, err)
	}
	return nil
}

// exec runs a statement template in its own transaction.
func (c *Consumer) exec(ctx context.Context, action, template string, args ...any) error {
	return c.inTx(ctx, action, func(tx transaction) error { return tx.exec(ctx, c.sql.fill(template), args...) })
}

// execUntilNoConflict is exec for rows that other instances write too. It repeats the transaction after a conflict.
func (c *Consumer) execUntilNoConflict(ctx context.Context, action, template string, args ...any) error {
	wait := c.conflictBackoff()
	for conflicts := 0; ; conflicts++ {
		err := c.exec(ctx, action, template, args...)
		if !isConflict(err) || conflicts == maxConflicts {
			return err
		}
		if err := c.sleep(ctx, wait.next()); err != nil {
			return err
		}
	}
}

// conflictBackoff returns the waits between the repeats of a transaction that conflicts with others.
func (c *Consumer) conflictBackoff() backoff {
	return backoff{least: min(c.opt.BackoffMin, 5*time.Millisecond), most: min(c.opt.BackoffMax, time.Second)}
}

// queryRow runs a query template in its own transaction, and scans its row into dest.
func (c *Consumer) queryRow(ctx context.Context, action, template string, args []any, dest ...any) error {
	return c.inTx(ctx, action, func(tx transaction) error {
		return tx.queryRow(ctx, c.sql.fill(template), args...).Scan(dest...)
	})
}
