// Package reading checks that consumers in Go and in SQL read a published record alike.
package reading

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

const receiveSQL = `
select event_id, event_type, aggregate_type, aggregate_id, coalesce(aggregate_version, 0), payload, schema_version,
       coalesce(occurred_at, '0001-01-01Z'), coalesce(tenant_id, ''), coalesce(traceparent, ''), coalesce(tracestate, ''),
       header_names, header_values, topic, key
  from receive_record(gen_random_uuid()::text, $1, 0, 0, $2, $3, $4, $5, now(), from_beginning => false, any_id => true) where outcome = 'apply'`

// Compare gives a record to outbox.ParseWith and to receive_record, and fails the test if they disagree.
// It returns whether the record is an event. The database must have the consumer's tables.
func Compare(t *testing.T, conn *pgx.Conn, topic string, key, value []byte, names []string, values [][]byte) bool {
	t.Helper()
	want, refusal := outbox.ParseWith(outbox.Record{Topic: topic, Key: key, Value: value}, func(yield func(string, []byte) bool) {
		for i, name := range names {
			if !yield(name, values[i]) {
				return
			}
		}
	}, outbox.ParseOptions{AnyID: true})
	want.OccurredAt = want.OccurredAt.Truncate(time.Microsecond)

	var got outbox.Message
	var gotNames []string
	var gotValues [][]byte
	err := conn.QueryRow(t.Context(), receiveSQL, topic, key, value, names, values).Scan(
		&got.ID, &got.Type, &got.AggregateType, &got.AggregateID, &got.Version, &got.Value, &got.SchemaVersion,
		&got.OccurredAt, &got.TenantID, &got.Traceparent, &got.Tracestate, &gotNames, &gotValues, &got.Topic, &got.Key)
	isTombstone := key != nil && value == nil && errors.Is(err, pgx.ErrNoRows)
	if refusal != nil && (pg.SQLState(err) == "22023" || isTombstone) {
		return false
	}
	must.OK(t, refusal)
	must.OK(t, err)
	for i, name := range gotNames {
		got.Headers = append(got.Headers, outbox.Header{Key: name, Value: gotValues[i]})
	}
	byBytes := cmp.Comparer(func(a, b []byte) bool { return (a == nil) == (b == nil) && string(a) == string(b) })
	if diff := cmp.Diff(want, got, byBytes); diff != "" {
		t.Errorf("record of %s (-Go +SQL):\n%s", topic, diff)
	}
	return true
}
