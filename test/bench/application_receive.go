package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

const (
	receiveEventSQL  = `select outcome, payload from receive_event('sql', $1, 0, $2, $3, $4, $5)`
	receiveRecordSQL = `select outcome, payload from receive_record('sql', $1, 0, $2, $3, $4, $5, $6, $7)`
)

// Receives is the backend's CPU time for one event in the consumer's two SQL functions, in microseconds.
type Receives struct {
	Event  *Stat `json:"us_per_receive_event"`
	Record *Stat `json:"us_per_receive_record"`
	// Ratio is Record divided by Event in the same round.
	Ratio *Stat `json:"receive_record_vs_receive_event"`
}

// compareReceives delivers new versioned events to each function in alternating order. Each call is
// a transaction without a handler, and its commit does not wait for the disk.
func compareReceives(ctx context.Context, conn *pgx.Conn, rounds int) (*Receives, error) {
	if _, err := conn.Exec(ctx, `set synchronous_commit = off`); err != nil {
		return nil, err
	}
	calls := []string{receiveEventSQL, receiveRecordSQL}
	var event, record, ratios []float64
	for round := range rounds + 1 {
		micros := map[string]float64{}
		for i := range calls {
			sql := calls[(i+round)%len(calls)]
			total, err := backendMicros(conn, func() error { return receiveAll(ctx, conn, sql, fresh(perRound)) })
			if err != nil {
				return nil, err
			}
			micros[sql] = total / perRound
		}
		if round > 0 { // the first one warms up
			event = append(event, micros[receiveEventSQL])
			record = append(record, micros[receiveRecordSQL])
			ratios = append(ratios, micros[receiveRecordSQL]/micros[receiveEventSQL])
		}
	}
	return &Receives{stat(event), stat(record), stat(ratios)}, nil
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

// floor returns the bound on receive_record's cost, without a value if r is nil.
func (r *Receives) floor() Floor {
	f := Floor{Name: "server CPU of receive_record against receive_event", Limit: 1.5}
	if r != nil {
		f.Value = median(r.Ratio)
	}
	return f
}

func (r *Receives) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "application: server CPU of receive_record against receive_event: %s µs against %s µs, %s times (%s to %s)\n",
		number(r.Record.Median, 0), number(r.Event.Median, 0), number(r.Ratio.Median, 2), number(r.Ratio.Min, 2), number(r.Ratio.Max, 2))
	return err
}
