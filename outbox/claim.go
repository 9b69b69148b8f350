package outbox

import (
	"context"
	"fmt"
)

// beginAndClaim begins a transaction and claims the messages in it. Unless it fails, the caller ends the transaction.
func (c *Consumer) beginAndClaim(ctx context.Context, ms []Message) (transaction, []claim, error) {
	claims := make([]claim, len(ms))
	queries := make([]rowQuery, 0, 2*len(ms))
	for i := range ms {
		queries = c.appendClaim(queries, &ms[i], &claims[i])
	}
	pin := c.pin.Load()
	server := pin.addIdentity(queries)
	tx, err := c.beginWithQueries(ctx, queries)
	if err != nil {
		return nil, nil, err
	}
	if err := pin.verify(*server); err != nil {
		tx.rollback(ctx)
		return nil, nil, err
	}
	repeats := true
	for i := range ms {
		claims[i].verdict = c.decide(&ms[i], &claims[i], false)
		repeats = repeats && claims[i].isRepeat()
	}
	c.expectRepeats.Store(repeats)
	return tx, claims, nil
}

func (c *Consumer) beginWithQueries(ctx context.Context, queries []rowQuery) (transaction, error) {
	if c.pipeline != nil {
		return c.pipeline.begin(ctx, queries)
	}
	tx, err := c.db.begin(ctx)
	if err != nil {
		return nil, fmt.Errorf("begin: %w", err)
	}
	if err := tx.queryBatch(ctx, queries); err != nil {
		tx.rollback(ctx)
		return nil, err
	}
	return tx, nil
}

// claimIn claims a message in an open transaction.
func (c *Consumer) claimIn(ctx context.Context, tx transaction, m *Message, releasing bool) (claim, error) {
	var cl claim
	queries := c.appendClaim(nil, m, &cl)
	pin := c.pin.Load()
	server := pin.addIdentity(queries)
	if err := tx.queryBatch(ctx, queries); err != nil {
		return claim{}, err
	}
	if err := pin.verify(*server); err != nil {
		return claim{}, err
	}
	if releasing && c.opt.Handlers == nil && Reason(cl.parkedFor) == Unhandled { // a plain handler may not know the type
		if err := tx.queryBatch(ctx, []rowQuery{c.typeStateQuery(m, &cl)}); err != nil {
			return claim{}, err
		}
	}
	cl.verdict = c.decide(m, &cl, releasing)
	return cl, nil
}

// claimReused claims a parked event although another event with its id was applied.
func (c *Consumer) claimReused(ctx context.Context, tx transaction, m *Message) (claim, error) {
	if err := c.unclaimID(ctx, tx, m); err != nil {
		return claim{}, err
	}
	return c.claimIn(ctx, tx, m, true)
}

func (c *Consumer) unclaimID(ctx context.Context, tx transaction, m *Message) error {
	return tx.exec(ctx, c.sql.fill(unclaimSQL), c.opt.Name, m.ID.String())
}

// peekRepeats recognizes a run of repeats, as after a restart or in a replay, in one round trip and without a
// transaction. It returns nil unless all messages are repeats; only a claim can prove that a message is new.
func (c *Consumer) peekRepeats(ctx context.Context, ms []Message) []claim {
	if c.pipeline == nil || !c.expectRepeats.Load() {
		return nil
	}
	claims := make([]claim, len(ms))
	stored := make([]bool, len(ms))
	queries := make([]rowQuery, len(ms))
	for i := range ms {
		queries[i] = c.peekQuery(&ms[i], &claims[i], &stored[i])
	}
	pin := c.pin.Load()
	server := pin.addIdentity(queries)
	if c.pipeline.queryBatch(ctx, queries) != nil || !pin.matches(*server) {
		return nil // the claim will report the error
	}
	for i := range ms {
		cl := &claims[i]
		cl.newID = !stored[i] || !c.storesID(&ms[i])
		cl.verdict = c.decide(&ms[i], cl, false)
		if !cl.isRepeat() || cl.needsCommit() || c.isNewStale(&ms[i], cl) {
			return nil
		}
	}
	return claims
}

// appendClaim appends the queries that claim a message and fill cl.
func (c *Consumer) appendClaim(queries []rowQuery, m *Message, cl *claim) []rowQuery {
	queries = append(queries, c.claimQuery(m, cl))
	if c.lacksHandler(m) {
		queries = append(queries, c.typeStateQuery(m, cl))
	}
	return append(queries, c.stateQuery(m, cl))
}

func (c *Consumer) claimQuery(m *Message, cl *claim) rowQuery {
	q := rowQuery{c.sql.claimID, []any{c.opt.Name, m.ID.String()}, []any{&cl.newID, &cl.advanced, &cl.newAggregate}}
	switch {
	case c.checksVersion(m):
		q.sql = c.sql.claimVersion
		if c.storesID(m) {
			q.sql = c.sql.claimBoth
		}
		q.args = append(q.args, m.AggregateType, m.AggregateID, m.Version)
	case m.Version > 0:
		q.sql = c.sql.claimUnordered
		q.args = append(q.args, m.AggregateType, m.AggregateID, m.Version, c.opt.FirstVersion == FirstOne)
	}
	return q
}

func (c *Consumer) stateQuery(m *Message, cl *claim) rowQuery {
	args := []any{c.opt.Name, m.ID.String(), m.AggregateType, m.AggregateID, m.known()}
	dest := []any{&cl.position, &cl.othersSince, &cl.parkedFor, &cl.oldSnapshot, &cl.belowFloor}
	if c.checksVersion(m) {
		return rowQuery{c.sql.versionedState, args, append(dest, &cl.maybeSwept, &cl.followsUnversioned)}
	}
	return rowQuery{c.sql.state, append(args, c.opt.Floor.Seconds()), dest}
}

func (c *Consumer) peekQuery(m *Message, cl *claim, stored *bool) rowQuery {
	return rowQuery{
		sql:  c.sql.peek,
		args: []any{c.opt.Name, m.ID.String(), m.AggregateType, m.AggregateID, m.known()},
		dest: []any{stored, &cl.position, &cl.othersSince, &cl.parkedFor, &cl.maybeSwept},
	}
}
