package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// storeHandlersEvery is the interval at which an instance stores its handlers' types.
const storeHandlersEvery = time.Minute

const (
	storeTypesSQL = `select {schema}store_handlers($1, $2, $3::text::jsonb)`
	// typeStateSQL returns the typeState of an event, and whether a handler has ever failed on it.
	typeStateSQL = `select {schema}walpost_type_state($1, $3, $4),
  (select attempts > 0 or reason in ('failed', 'crash') from {schema}parked_events` + whereUnresolved + `) is true`
	awaitHandlerSQL = `update {schema}parked_events set reason = 'unhandled', next_attempt_at = now()` + whereUnresolved +
		` and reason in ('gap', 'held', 'unhandled')`
	hasUnhandledSQL = `select exists (select from {schema}parked_events where consumer = $1 and resolved_at is null and reason = 'unhandled')`
)

// typeState says whether some instance of the consumer has lately had a handler for an event.
type typeState string

const (
	typeHandled typeState = "handled" // in the last five minutes
	typeRetired typeState = "retired" // in the last day
)

// storedTypes is what a consumer stores about its handlers.
type storedTypes struct {
	encoded string

	mu    sync.Mutex // held while the types are stored
	group string     // set by Join
	at    time.Time
}

// StoreHandlers records the types of ConsumerOptions.Handlers, so that the other instances leave their events to this one for
// five minutes. Join calls it, and so do Process and Retry once a minute. If a handler can hold up both for minutes,
// also call it once a minute from another goroutine. Package outboxkafka does so by itself.
func (c *Consumer) StoreHandlers(ctx context.Context) error {
	c.types.mu.Lock()
	defer c.types.mu.Unlock()
	return c.storeTypes(ctx)
}

// storeTypesIfDue stores the types unless that was done in the last minute, or is being done.
func (c *Consumer) storeTypesIfDue(ctx context.Context) error {
	if !c.types.mu.TryLock() {
		return nil
	}
	defer c.types.mu.Unlock()
	if c.now().Sub(c.types.at) < storeHandlersEvery {
		return nil
	}
	return c.storeTypes(ctx)
}

// storeTypes stores the types, which also counts down the five minutes of the other stored types. The caller holds the lock.
func (c *Consumer) storeTypes(ctx context.Context) error {
	now := c.now()
	err := c.execUntilNoConflict(ctx, "store the handlers' types", storeTypesSQL, c.opt.Name, cmp.Or(c.types.group, c.opt.Name), c.types.encoded)
	if sqlState(err) == "42883" { // undefined_function
		return &Error{Text: "Handlers need version 16 of the consumer's tables", HintText: upgradeHint, Err: err}
	}
	if err == nil {
		c.types.at = now
	}
	return err
}

// renewHandlers keeps the types of ConsumerOptions.Handlers stored, if there are any.
func (c *Consumer) renewHandlers(ctx context.Context) error {
	if c.opt.Handlers == nil {
		return nil
	}
	return c.storeTypesIfDue(ctx)
}

// lacksHandler reports whether the consumer has Handlers, but none for the message.
func (c *Consumer) lacksHandler(m *Message) bool {
	return c.opt.Handlers != nil && !c.opt.Handlers.has(m)
}

func (c *Consumer) typeStateQuery(m *Message, cl *claim) rowQuery {
	return rowQuery{c.sql.typeState, []any{c.opt.Name, m.ID.String(), m.Type, m.AggregateType}, []any{&cl.typeState, &cl.hasFailed}}
}

// decideHandler returns the verdict on an event that is next in its aggregate, as the SQL function walpost_decide_handler does.
func (c *Consumer) decideHandler(m *Message, cl *claim) verdict {
	switch {
	case cl.typeState == typeHandled:
		return isUnhandled
	case c.lacksHandler(m) && m.Type != "" && !cl.hasFailed:
		return isIgnored
	}
	return isNext
}

// callHandler calls h, or fails an event that has no handler and must not be ignored.
func (c *Consumer) callHandler(ctx context.Context, tx transaction, m *Message, h anyHandler) error {
	switch {
	case !c.lacksHandler(m):
		return h.call(ctx, tx, *m)
	case m.Type == "":
		return Permanent(errors.New(`the record has no event type: if its topic has only one, add that handler for the type "" too`))
	}
	return Permanent(fmt.Errorf("the event has failed before, and %.60q has no handler: add one, or skip the event", m.Type))
}

// hasUnhandled reports whether events wait for a handler. Tables before version 16 have none, and no index to find them.
func (c *Consumer) hasUnhandled(ctx context.Context, tx transaction) (found bool, err error) {
	err = tx.queryRow(ctx, mayCallSQL, c.sql.fill("{schema}store_handlers")).Scan(&found)
	if err == nil && found {
		err = tx.queryRow(ctx, c.sql.fill(hasUnhandledSQL), c.opt.Name).Scan(&found)
	}
	return found, err
}
