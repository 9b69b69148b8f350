package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

// Emitted compares rows of the outbox table with logical messages: how many times as much a row
// takes.
type Emitted struct {
	One  *Stat `json:"time_of_transactions_with_one_event"`
	Many *Stat `json:"time_of_1000_events_in_one_transaction"`
	WAL  *Stat `json:"wal_of_1000_events"`
	// Bytes of WAL of one message.
	Bytes float64 `json:"wal_bytes_per_message"`
}

// compareMessages writes the same events in both ways, in turn.
func compareMessages(ctx context.Context, conn *pgx.Conn, rounds int) (*Emitted, error) {
	var writers [2]*outbox.Writer
	for i, opt := range []outbox.WriterOptions{{}, {Messages: true}} {
		var err error
		if writers[i], err = outbox.NewWriter(opt); err != nil {
			return nil, err
		}
	}
	const many = 1000
	var one, all, wal, bytes []float64
	for round := range rounds + 1 {
		var single, together, grown [2]float64
		for i := range writers {
			hint := (i + round) % len(writers)
			write := func(events []*outbox.Event) error {
				return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return writers[hint].Write(ctx, tx, events...) })
			}
			events := outgoing(perRound + many)
			began := time.Now()
			for n := range perRound {
				if err := write(events[n : n+1]); err != nil {
					return nil, err
				}
			}
			single[hint] = time.Since(began).Seconds()
			var before string
			if err := conn.QueryRow(ctx, `select pg_current_wal_insert_lsn()::text`).Scan(&before); err != nil {
				return nil, err
			}
			began = time.Now()
			if err := write(events[perRound:]); err != nil {
				return nil, err
			}
			together[hint] = time.Since(began).Seconds()
			if err := conn.QueryRow(ctx, `select (pg_current_wal_insert_lsn() - $1::pg_lsn)::float8`, before).Scan(&grown[hint]); err != nil {
				return nil, err
			}
		}
		if round > 0 { // the first one warms up
			one, all = append(one, single[0]/single[1]), append(all, together[0]/together[1])
			wal, bytes = append(wal, grown[0]/grown[1]), append(bytes, grown[1]/many)
		}
	}
	return &Emitted{stat(one), stat(all), stat(wal), *median(stat(bytes))}, nil
}

func (e *Emitted) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "\napplication: a row against a logical message: %s times the time alone (%s to %s), %s times among 1000 (%s to %s), %s times the WAL; %s bytes of WAL for a message\n",
		number(e.One.Median, 2), number(e.One.Min, 2), number(e.One.Max, 2), number(e.Many.Median, 1), number(e.Many.Min, 1), number(e.Many.Max, 1),
		number(e.WAL.Median, 1), number(e.Bytes, 0))
	return err
}
