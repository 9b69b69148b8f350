package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// singleConsumer applies one event in each transaction, as the packages for Python and Spring do.
type singleConsumer struct{ sqlConsumer }

// receive delivers a record, applies the events that become due, and returns the record's row.
func (c singleConsumer) receive(ctx context.Context, m Message, h Handler) ([]sqlRow, error) {
	record := c.recordArguments(m)
	rows, err := c.apply(ctx, h, "receive_one", append([]any{nil}, record...), record)
	if isPermanent(err) {
		return c.receive(ctx, m, h)
	}
	if err != nil {
		return nil, err
	}
	if outcome, _, _ := strings.Cut(rows[0].outcome, " "); outcome == "apply" || outcome == "ignored" {
		rows[0].outcome = outcome
	}
	return rows[:1], c.follow(ctx, rows, h)
}

func (c singleConsumer) retry(ctx context.Context, h Handler) error {
	for {
		rows, err := c.apply(ctx, h, "retry_one", nil, nil)
		if isPermanent(err) {
			continue
		}
		if err != nil || len(rows) == 0 {
			return err
		}
		if err := c.follow(ctx, rows, h); err != nil {
			return err
		}
	}
}

// follow applies the chain of events that begins at the row with the outcome due, until one fails.
func (c singleConsumer) follow(ctx context.Context, rows []sqlRow, h Handler) (err error) {
	for err == nil && len(rows) == 2 {
		rows, err = c.apply(ctx, h, "retry_one", []any{rows[1].ID.String()}, nil)
	}
	if isPermanent(err) {
		return nil
	}
	return err
}

// apply runs the handler for a function's first row, and parks its event if the error is Permanent.
func (c singleConsumer) apply(ctx context.Context, h Handler, function string, args, record []any) (rows []sqlRow, err error) {
	db := c.db.(pgxDatabase)
	args = append([]any{c.opt.Name}, args...)
	list := placeholders(args)
	if c.opt.Handlers != nil {
		args = append(args, c.types.encoded)
		list = fmt.Sprintf("%s, handlers => $%d::text::jsonb)", strings.TrimSuffix(list, ")"), len(args))
	}
	err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		result, _ := tx.Query(ctx, c.sql.fill(selectSQLRows+function+list), args...) // result has the error
		rows, err = pgx.CollectRows(result, scanSQLRow)
		switch {
		case err != nil || len(rows) == 0:
			return err
		case len(rows) > 2 || len(rows) == 2 && !strings.HasPrefix(rows[1].outcome, "due"):
			return fmt.Errorf("%s has returned %+v", function, rows)
		case strings.HasPrefix(rows[0].outcome, "apply"):
			return c.callHandler(ctx, pgxTransaction{tx: tx}, &rows[0].Message, h)
		}
		return nil
	})
	if !isPermanent(err) {
		return rows, err
	}
	args = append([]any{c.opt.Name, rows[0].ID.String(), err.Error()}, record...)
	if parkErr := c.exec(ctx, "park", "select {schema}park_record"+placeholders(args), args...); parkErr != nil {
		return nil, errors.New(parkErr.Error())
	}
	return nil, err
}

// receiveVersionSQL delivers version $1 of an aggregate, and lists the rows' outcomes, versions and reasons.
const (
	listRowsSQL       = `select coalesce(string_agg(concat_ws(' ', outcome, aggregate_version, reason), ', '), '') from `
	receiveVersionSQL = listRowsSQL + `receive_one('billing', null, 'orders', 0, 0, 'a', '{}', '{id,aggregate_version}', array[$1::text::bytea, $1::text::bytea], now(), any_id => true)`
	retryVersionSQL   = listRowsSQL + `retry_one('billing', (select event_id from parked_events where aggregate_version = $1))`
)

func TestReceiveOneMakesTheSuccessorDue(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.expect("gap 2 gap", receiveVersionSQL, "2")
	b.expect("gap 3 gap", receiveVersionSQL, "3")
	b.expect("gap 5 gap", receiveVersionSQL, "5")
	b.expect("", listRowsSQL+`retry_one('billing')`)
	b.expect("apply 1, due 2 gap", receiveVersionSQL, "1")
	b.expect("1", `select count(*)::text from processed_events`)

	// A consumer that stops here leaves the successor to the retry timer, or to the aggregate's next record.
	b.expect("duplicate 1, due 2 gap", receiveVersionSQL, "1")
	b.expect("apply 2 gap, due 3 gap", listRowsSQL+`retry_one('billing')`)

	b.exec(`select park_record('billing', event_id, 'why') from parked_events where aggregate_version = 3`)
	b.expect("", retryVersionSQL, 3)
	b.exec(`select continue_at('billing', event_id) from parked_events where aggregate_version = 3`)
	b.expect("apply 3 failed", retryVersionSQL, 3) // version 5 still waits, so it is not due
	b.expect("", retryVersionSQL, 5)
	b.expect("tombstone", listRowsSQL+`receive_one('billing', null, 'orders', 0, 0, 'a', null, '{}', '{}', now())`)
}

// receiveBatchSQL delivers the versions $2 of an aggregate from position $1 on. Version 0 stands for a tombstone.
const receiveBatchSQL = listRowsSQL + `(
  select array_agg($1::bigint + n - 1 order by n) as offsets, array_agg('a'::bytea) as keys, array_agg(-1::bigint) as times,
         array_agg(case when version > 0 then '{}'::bytea end order by n) as payloads, array_agg(2 * sign(version)::integer order by n) as counts
    from unnest($2::integer[]) with ordinality as records (version, n)) records, (
  select array_agg(name order by n, name) as names, array_agg(version::text::bytea order by n, name) as contents
    from unnest($2::integer[]) with ordinality as records (version, n), unnest('{id,aggregate_version}'::text[]) name where version > 0) headers,
  receive_batch('billing', $1, 'orders', 0, offsets, keys, payloads, counts, names, contents, times, any_id => true)`

func TestReceiveBatch(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.open(0, opening{groupOffset: -1})
	b.expect("apply 1, tombstone, apply 2, duplicate 1", receiveBatchSQL, 0, []int{1, 0, 2, 1})
	b.expect("4", nextOffsetSQL)

	b.expectState("WP003", receiveBatchSQL, 4, []int{3, 5})
	b.expect("gap 5 gap", receiveVersionSQL, "5")
	b.expectState("WP003", receiveBatchSQL, 4, []int{3, 4})
	b.expectState("WP001", receiveBatchSQL, 5, []int{3})
	b.expectState("22023", `select from receive_batch('billing', 4, 'orders', 0, '{4}', '{a}', '{x}', '{2}', '{id}', '{1}', '{-1}')`)
	b.expectState("22023", `select from receive_batch('billing', 4, 'orders', 0, '{}', '{}', '{}', '{}', '{}', '{}', '{}')`)
	b.expect("4", nextOffsetSQL)
	b.expect("apply 3", receiveBatchSQL, 4, []int{3})
}

func TestTryOpenPartition(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const try = `select coalesce(max(start_offset || ' lost ' || lost), 'locked') from try_open_partition('billing', 'billing', 'orders', $1, $2, $3, $4)`
	b.expect("0 lost 0", try, 0, -1, "", 0)
	b.expect("7 lost 7", try, 0, 0, billingMark, 7)
	b.expect("9 lost 0", try, 0, 9, "", 7)
	b.expect("30 lost 20", try, 1, 30, billingMark, 10) // the group's offset has no bookmark
	b.expect("30 lost 0", try, 1, 30, billingMark, 10)

	must(0, b.in(func(handler pgx.Tx) error {
		_, err := handler.Exec(b.ctx, receiveNextSQL, 9, 9)
		b.expect("locked", try, 0, 9, billingMark, 7)
		b.expect("30 lost 0", try, 1, 30, billingMark, 10)
		return err
	}))
	b.expect("9 lost 0", try, 0, 9, billingMark, 7)
}
