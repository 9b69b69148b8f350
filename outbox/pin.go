package outbox

import (
	"context"
	"errors"
	"strings"
	"sync"
)

// identitySQL is the expression that identifies the server and the consumer's tables on it. The start time changes with a
// restart or a failover. The path changes when the database or the table is restored on a running server.
const identitySQL = `encode(timestamptz_send(pg_postmaster_start_time()), 'hex') || coalesce(pg_relation_filepath({table}), '')`

var (
	errServerChanged   = errors.New("the consumer's database was restarted, restored or replaced")
	errBookmarkChanged = errors.New("a stored offset was changed by a restore or by another process")
)

// serverPin is the state of the database on which a Kafka loop's offsets rely. A nil pin checks nothing.
type serverPin struct {
	column   string // identitySQL, filled in
	identity string // empty if it cannot be read
	notify   func(error)
	extended sync.Map // the results of extendQuery

	mu      sync.Mutex
	broken  error
	offsets map[topicPartition]int64 // Bookmark.Next, as last read or written
}

// PinServer ties the consumer to the current database server until unpin is called, because a pool can hide a failover
// that loses committed effects. Package outboxkafka calls it by itself, after Join and before OpenPartition.
//
// The pin breaks when an event, Retry or a bookmark reaches another server, or when SaveBookmark finds that the
// stored bookmark has changed. Then broken is called once, and all these calls fail. The Kafka loop must stop its
// partitions, pin again, and continue at their bookmarks. A consumer that stores no bookmarks is never pinned.
func (c *Consumer) PinServer(ctx context.Context, broken func(cause error)) (unpin func(), err error) {
	if !c.keepsBookmarks() {
		return func() {}, nil
	}
	pin := &serverPin{
		column:  strings.Replace(identitySQL, "{table}", quoteLiterals(c.sql.fill("{schema}consumer_starts")), 1),
		notify:  broken,
		offsets: map[topicPartition]int64{},
	}
	err = c.inTx(ctx, "identify the database server", func(tx transaction) (err error) {
		pin.identity, err = pin.queryIdentity(ctx, tx)
		return err
	})
	switch {
	case isUnavailableFunction(err):
		c.unidentified.Do(func() {
			c.opt.Log.WarnContext(ctx, "cannot identify the database server, so a failover may lose effects unnoticed",
				"consumer", c.opt.Name, "err", err,
				"hint", "grant the role EXECUTE on pg_postmaster_start_time and pg_relation_filepath")
		})
	case err != nil:
		return nil, err
	}
	c.pin.Store(pin)
	return func() { c.pin.CompareAndSwap(pin, nil) }, nil
}

// checkPin is serverPin.check in its own transaction.
func (c *Consumer) checkPin(ctx context.Context) error {
	pin := c.pin.Load()
	if pin == nil {
		return nil
	}
	return c.inTx(ctx, "identify the database server", func(tx transaction) error { return pin.check(ctx, tx) })
}

// queryIdentity returns the identity of the transaction's server. FOR UPDATE locks nothing
// here, but marks the query as a write for a proxy that sends reads to standbys.
func (p *serverPin) queryIdentity(ctx context.Context, tx transaction) (string, error) {
	return scanText(tx.queryRow(ctx, "select "+p.column+" for update"))
}

// addIdentity makes the server's identity the first column of the last query, which must begin with SELECT.
// It returns the column's destination.
func (p *serverPin) addIdentity(queries []rowQuery) *string {
	identity := new(string)
	if p != nil && p.identity != "" {
		last := &queries[len(queries)-1]
		last.sql = p.extendQuery(last.sql)
		last.dest = append([]any{identity}, last.dest...)
	}
	return identity
}

// extendQuery returns a query's text with the identity. It builds each text once, since every event needs one.
func (p *serverPin) extendQuery(query string) string {
	extended, ok := p.extended.Load(query)
	if !ok {
		extended = "select " + p.column + "," + strings.TrimPrefix(query, "select")
		p.extended.Store(query, extended)
	}
	return extended.(string)
}

// check queries the identity of the transaction's server, and verifies it.
func (p *serverPin) check(ctx context.Context, tx transaction) error {
	if p == nil || p.identity == "" {
		return p.verify("")
	}
	identity, err := p.queryIdentity(ctx, tx)
	if err != nil && !isUnavailableFunction(err) {
		return err
	}
	return p.verify(identity)
}

func (p *serverPin) matches(identity string) bool { return p == nil || p.identity == identity }

// verify breaks the pin if the identity is another server's. It returns an error if the pin is broken.
func (p *serverPin) verify(identity string) error {
	if p == nil {
		return nil
	}
	if !p.matches(identity) {
		return p.breakWith(errServerChanged)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.broken
}

// verifyOffset breaks the pin unless a partition's stored offset is the one that was last noted. It may also
// have moved towards next, because a write can succeed although its caller saw an error.
// Another offset where there was none comes from a restore, which has loaded the table since it was read.
func (p *serverPin) verifyOffset(key topicPartition, stored, next int64) error {
	p.mu.Lock()
	noted := p.offsets[key]
	p.mu.Unlock()
	appeared := noted < 0 && stored >= 0 && stored != next
	if appeared || stored < min(noted, next) || stored > max(noted, next) {
		return p.breakWith(errBookmarkChanged)
	}
	return nil
}

func (p *serverPin) noteOffset(key topicPartition, stored int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.offsets[key] = stored
}

// breakWith breaks the pin, and returns the cause.
func (p *serverPin) breakWith(cause error) error {
	p.mu.Lock()
	isFirst := p.broken == nil
	p.broken = cause
	p.mu.Unlock()
	if isFirst && p.notify != nil {
		p.notify(cause)
	}
	return cause
}

// isUnavailableFunction reports whether the server lacks a function, or denies it to the role.
func isUnavailableFunction(err error) bool {
	switch sqlState(err) {
	case "42501", "42883", "0A000": // insufficient_privilege, undefined_function, feature_not_supported
		return true
	}
	return false
}
