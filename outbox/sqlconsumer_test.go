package outbox

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// sqlConsumer follows the protocol of docs/reference/consumer-sql.md, with the database and options of a Consumer.
type sqlConsumer struct {
	*Consumer
	anyID bool
}

// sqlRow is a row of receive_record or retry_parked.
type sqlRow struct {
	Message
	outcome string // with the reason, if the event is parked
}

const selectSQLRows = `select concat_ws(' ', outcome, reason), event_id, event_type, aggregate_type, aggregate_id, coalesce(aggregate_version, 0),
	payload, schema_version, occurred_at, coalesce(tenant_id, ''), coalesce(traceparent, ''), coalesce(tracestate, ''),
	header_names, header_values, topic, key from {schema}`

func scanSQLRow(row pgx.CollectableRow) (sqlRow, error) {
	var r sqlRow
	var occurred *time.Time
	var names []string
	var values [][]byte
	err := row.Scan(&r.outcome, &r.ID, &r.Type, &r.AggregateType, &r.AggregateID, &r.Version,
		&r.Value, &r.SchemaVersion, &occurred, &r.TenantID, &r.Traceparent, &r.Tracestate, &names, &values, &r.Topic, &r.Key)
	if occurred != nil {
		r.OccurredAt = occurred.UTC()
	}
	for i, value := range values {
		r.Headers = append(r.Headers, Header{names[i], value})
	}
	return r, err
}

// asReturned reduces a message to what a row has.
func asReturned(m Message) Message {
	m.Record = Record{Topic: m.Topic, Key: m.Key, Value: m.Value}
	m.OccurredAt = m.OccurredAt.Truncate(time.Microsecond)
	return m
}

// receive delivers the record and the headers of m.
func (c sqlConsumer) receive(ctx context.Context, m Message, h Handler) ([]sqlRow, error) {
	return c.call(ctx, "receive_record", h, c.recordArguments(m)...)
}

// recordArguments returns the arguments that the manual calls RECORD.
func (c sqlConsumer) recordArguments(m Message) []any {
	var names []string
	var values [][]byte
	for _, header := range m.Headers {
		names = append(names, header.Key)
		values = append(values, header.Value)
	}
	var fromBeginning any
	if !c.firstVersionUnset {
		fromBeginning = c.opt.FirstVersion == FirstOne
	}
	return []any{m.Topic, m.Partition, m.Offset, m.Key, m.Value, names, values, instant(m.Time), fromBeginning, c.anyID}
}

// retry calls retry_parked until nothing is due.
func (c sqlConsumer) retry(ctx context.Context, h Handler) error {
	for {
		rows, err := c.call(ctx, "retry_parked", h)
		if err != nil || len(rows) == 0 {
			return err
		}
	}
}

// call applies the rows of a function. It parks an event whose error is Permanent, and repeats the call.
func (c sqlConsumer) call(ctx context.Context, function string, h Handler, record ...any) ([]sqlRow, error) {
	for {
		var rows []sqlRow
		var last sqlRow
		err := pgx.BeginFunc(ctx, c.db.(pgxDatabase), func(tx pgx.Tx) (err error) {
			args := append([]any{c.opt.Name}, record...)
			result, _ := tx.Query(ctx, c.sql.fill(selectSQLRows+function+placeholders(args)), args...) // result has the error
			rows, err = pgx.CollectRows(result, scanSQLRow)
			for _, row := range rows {
				if err == nil && row.outcome == "apply" {
					last = row
					err = h(ctx, tx, row.Message)
				}
			}
			return err
		})
		if !isPermanent(err) {
			return rows, err
		}
		args := append([]any{c.opt.Name, last.ID.String(), err.Error()}, record...)
		err = pgx.BeginFunc(ctx, c.db.(pgxDatabase), func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, c.sql.fill("select {schema}park_record"+placeholders(args)), args...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
}

func placeholders(args []any) string {
	list := "($1"
	for i := 2; i <= len(args); i++ {
		list += fmt.Sprint(", $", i)
	}
	return list + ")"
}

// withHeaders adds the headers from which the message's fields are read.
func withHeaders(m Message) Message {
	m.Headers = append([]Header{
		{"id", []byte(m.ID.String())}, {"aggregate_type", []byte(m.AggregateType)},
		{"event_type", []byte(m.Type)}, {"aggregate_version", fmt.Append(nil, m.Version)},
	}, m.Headers...)
	return m
}

// byRecord is a consumer that calls receive_record.
var byRecord = variant{name: "receive_record", deliver: func(_ *bench, c *Consumer, ctx context.Context, m Message, h Handler) error {
	_, err := sqlConsumer{Consumer: c}.receive(ctx, withHeaders(m), h)
	return err
}}

// sweepBySQL calls sweep_consumer outside a transaction.
func (b *bench) sweepBySQL(c *Consumer, keep time.Duration) {
	b.Helper()
	conn := must(b.pool.connect(b.ctx))
	defer func() { b.pool.idle <- conn }()
	if _, err := conn.Exec(b.ctx, c.sql.fill(`call {schema}sweep_consumer($1, make_interval(secs => $2))`), c.opt.Name, keep.Seconds()); err != nil {
		b.Fatal(err)
	}
}

func acceptEvent(context.Context, pgx.Tx, Message) error { return nil }

func refuseEvent(context.Context, pgx.Tx, Message) error { return Permanent(ErrInvalid) }
