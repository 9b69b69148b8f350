package outbox

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

// received is a row of receive_event.
type received struct {
	Outcome, ID, Type, AggregateType, AggregateID string
	Version                                       *int64
	Payload                                       []byte
}

// receive passes a message to the function that other languages call, and applies
// what it gives back.
func receive(ctx context.Context, tx pgx.Tx, c *Consumer, m Message, h Handler) ([]received, error) {
	headers := []*string{}
	for _, pair := range [][2]string{{"id", m.ID.String()}, {"aggregate_type", m.AggregateType}, {"event_type", m.Type}, {"aggregate_version", fmt.Sprint(m.Version)}, {"id", "the second"}} {
		if pair[1] != "0" {
			headers = append(headers, &pair[0], &pair[1])
		}
	}
	empty := "null"
	headers = append(headers, &empty, nil)
	rows, err := tx.Query(ctx, c.sql.fill(`select outcome, event_id::text, event_type, aggregate_type, aggregate_id, aggregate_version, payload
		from {schema}receive_event($1, $2, $3, $4, $5, $6, $7, from_beginning => $8)`), c.opt.Name, m.Topic, m.Partition, m.Offset, m.Key, m.Value, headers, c.opt.FirstVersion == FirstOne)
	if err != nil {
		return nil, err
	}
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[received])
	if err != nil {
		return nil, err
	}
	for _, r := range all {
		if r.Outcome != "apply" {
			continue
		}
		next := Message{ID: uuid.MustParse(r.ID), AggregateType: r.AggregateType, AggregateID: r.AggregateID, Type: r.Type, Record: Record{Value: r.Payload}}
		if r.Version != nil {
			next.Version = *r.Version
		}
		if err := h(ctx, tx, next); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// bySQL is a consumer in another language.
var bySQL = variant{name: "receive_event", deliver: func(b *bench, c *Consumer, ctx context.Context, m Message, h Handler) error {
	tx, err := c.db.(pgxDatabase).Begin(ctx)
	if err != nil {
		return err
	}
	defer rollback(ctx, tx)
	if _, err := receive(ctx, tx, c, m, h); err != nil {
		return err
	}
	return tx.Commit(ctx)
}}

// What holds for a consumer in Go holds for one that calls receive_event.
func TestReceiveEventKeepsTheInvariants(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]invariant{
		"O6": invariantO6, "O6 killed": invariantO6Killed, "O7": invariantO7, "O10": invariantO10,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := check(setup(t), bySQL); err != nil {
				t.Error(err)
			}
		})
	}
}

// The four outcomes, and what is kept: another consumer of the name, in Go, goes on with
// it, and the other way round.
func TestReceiveEvent(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	one, two, three, five := message("a", 1), message("a", 2), message("a", 3), message("a", 5)
	for i, step := range []struct {
		m    Message
		want string
	}{
		{one, "apply 1"}, {one, "duplicate 1"}, {three, "gap 3"}, {three, "gap 3"}, {five, "gap 5"}, {message("a", 1), "stale 1"},
		{two, "apply 2, apply 3"}, {three, "duplicate 3"}, {message("b", 0), "apply 0"}, {message("c", 9), "apply 9"}, {message("c", 8), "stale 8"},
	} {
		var got []string
		if err := b.in(func(tx pgx.Tx) error {
			all, err := receive(b.ctx, tx, c, step.m, effect("billing"))
			for _, r := range all {
				version := int64(0)
				if r.Version != nil {
					version = *r.Version
				}
				got = append(got, fmt.Sprint(r.Outcome, " ", version))
			}
			return err
		}); err != nil || strings.Join(got, ", ") != step.want {
			t.Errorf("step %d: %s, %v; want %s", i, strings.Join(got, ", "), err, step.want)
		}
	}
	// The one in Go finds what the other has kept, with all that it needs.
	parked := must(c.Parked(b.ctx, ParkedFilter{}))
	if len(parked) != 1 || parked[0].Message.ID != five.ID || parked[0].Reason != Gap || string(parked[0].Message.Value) != "{}" ||
		len(parked[0].Message.Headers) != 6 || string(parked[0].Message.Headers[0].Value) != five.ID.String() || parked[0].Message.Headers[5].Value != nil {
		t.Errorf("parked: %+v", parked)
	}
	if r, err := c.Process(b.ctx, message("a", 4), effect("billing")); err != nil || r.Outcome != Applied {
		t.Errorf("%s, %v", r.Outcome, err)
	}
	// And the other way round.
	if r, err := c.Process(b.ctx, message("a", 7), effect("billing")); err != nil || r.Outcome != Parked {
		t.Errorf("%s, %v", r.Outcome, err)
	}
	if err := b.in(func(tx pgx.Tx) error { _, err := receive(b.ctx, tx, c, message("a", 6), effect("billing")); return err }); err != nil {
		t.Error(err)
	}
	b.expect("1 2 3 4 5 6 7", `select string_agg(version::text, ' ' order by n) from effects where aggregate_id = 'a'`)
	b.expect("0", `select count(*)::text from parked_events where resolved_at is null`)

	for what, sql := range map[string]string{
		"no header id":   `select receive_event('billing', 't', 0, 0, null, null, '{}')`,
		"read committed": `set transaction isolation level repeatable read; select receive_event('billing', 't', 0, 0, null, null, '{}')`,
	} {
		err := b.in(func(tx pgx.Tx) error {
			_, err := tx.Exec(b.ctx, sql, pgx.QueryExecModeSimpleProtocol)
			return err
		})
		if err == nil || !strings.Contains(fmt.Sprintf("%v %+v", err, err), what) && what == "no header id" {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// Versions count from 1. In a table whose column is 0 everywhere, no event has one.
func TestReceiveVersionZero(t *testing.T) {
	t.Parallel()
	b := setup(t)
	for range 2 {
		b.expect("apply ", `select concat(outcome, ' ', aggregate_version) from receive_event('billing', 'outbox.event.order', 0, 0, 'a', '{}',
			array['id', gen_random_uuid()::text, 'aggregate_version', '0'], from_beginning => true)`)
	}
}

// park_event keeps an event that never works: the record's own, or one that has waited. Only its aggregate
// waits, and goes on after the statements of docs/contract.md.
func TestParkEvent(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	park := func(failed uuid.UUID, m Message) error {
		return b.try(c.sql.fill(`select {schema}park_event($1, $2::uuid, 'no amount', $3, $4, $5, $6, $7, $8)`), c.opt.Name, failed.String(), m.Topic, m.Partition, m.Offset, m.Key, m.Value,
			[]string{"id", m.ID.String(), "aggregate_type", m.AggregateType, "event_type", m.Type, "aggregate_version", fmt.Sprint(m.Version), "schema_version", "2"})
	}
	expect := func(m Message, want string) {
		t.Helper()
		var got []string
		if err := b.in(func(tx pgx.Tx) error {
			all, err := receive(b.ctx, tx, c, m, effect("billing"))
			for _, r := range all {
				got = append(got, r.Outcome)
			}
			return err
		}); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: %v, %v; want %s", &m, got, err, want)
		}
	}
	for _, pair := range [][2]Message{{message("a", 4), message("a", 5)}, {message("b", 0), message("b", 0)}} {
		bad := pair[0]
		for range 2 {
			if err := park(bad.ID, bad); err != nil {
				t.Fatal(err)
			}
		}
		parked := must(c.Parked(b.ctx, ParkedFilter{}))
		if len(parked) != 1 || parked[0].Reason != Failed || parked[0].Message.ID != bad.ID || parked[0].Message.SchemaVersion != 2 || string(parked[0].Message.Value) != "{}" {
			t.Errorf("parked: %+v", parked)
		}
		expect(bad, "gap")
		expect(pair[1], "gap")
		expect(message("other", 0), "apply")
		b.exec(c.sql.fill(`update {schema}parked_events set reason = 'held' where event_id = $1::uuid`), bad.ID.String())
		expect(bad, "apply apply")
	}

	one, two, three, four := message("c", 1), message("c", 2), message("c", 3), message("c", 4)
	expect(one, "apply")
	expect(three, "gap")
	expect(four, "gap")
	if err := park(three.ID, two); err != nil {
		t.Fatal(err)
	}
	expect(two, "apply")
	b.exec(c.sql.fill(`select {schema}continue_at($1, $2::uuid)`), c.opt.Name, four.ID.String())
	expect(message("c", 5), "gap apply apply")

	if err := park(one.ID, one); err != nil { // another instance has applied it
		t.Error(err)
	}
	if err := park(uuid.New(), message("d", 1)); err == nil {
		t.Error("an id that is not the record's, and is not parked, is no error")
	}
	if parked := must(c.Parked(b.ctx, ParkedFilter{})); len(parked) != 0 {
		t.Errorf("parked: %+v", parked)
	}
}
