package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

const (
	receiveEventSQL  = `select outcome, payload from receive_event('sql', $1, 0, $2, $3, $4, $5)`
	receiveRecordSQL = `select outcome, payload from receive_record('sql', $1, 0, $2, $3, $4, $5, $6, $7)`
)

// benchReceive delivers new versioned events to each function in alternating order. Each call is
// a transaction without a handler, and its commit does not wait for the disk.
func benchReceive(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	calls := map[string]string{"receive_event": receiveEventSQL, "receive_record": receiveRecordSQL}
	return r.compareServerCPU(ctx, "receive_event", "receive_record", Floor{Limit: 1.5, Rule: bestFifth}, func(name string) error {
		return receiveAll(ctx, r.sql, calls[name], fresh(perRound))
	})
}

// receiveAll delivers the messages with the headers of the relay's default mapping.
func receiveAll(ctx context.Context, conn *pgx.Conn, sql string, messages []outbox.Message) error {
	for _, m := range messages {
		now := time.Now().UTC()
		pairs := []string{
			"id", m.ID.String(), "aggregate_type", m.AggregateType, "event_type", m.Type, "schema_version", "1",
			"aggregate_version", strconv.FormatInt(m.Version, 10), "occurred_at", now.Format("2006-01-02 15:04:05.999999-07"),
		}
		args := []any{m.Topic, m.Offset, m.Key, []byte(insertedPayload)}
		if sql == receiveEventSQL {
			args = append(args, pairs)
		} else {
			var names []string
			var values [][]byte
			for i := 0; i < len(pairs); i += 2 {
				names = append(names, pairs[i])
				values = append(values, []byte(pairs[i+1]))
			}
			args = append(args, names, values, now)
		}
		var outcome string
		if err := conn.QueryRow(ctx, sql, args...).Scan(&outcome, nil); err != nil {
			return err
		}
		if outcome != "apply" {
			return fmt.Errorf("%s: the outcome of a new event is %s", sql, outcome)
		}
	}
	return nil
}
