package main

import (
	"context"
	"fmt"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/slot/catalog"
)

// What is different where events do not come from a slot that reads the table.

func (d *demonstration) polls() bool { return d.opt.source == config.SourcePoll }

func (d *demonstration) table() catalog.Table {
	return catalog.Table{Schema: d.names.schema, Name: "outbox_events"}
}

// cursor is the name that a relay which polls gives it.
func (n names) cursor() string { return n.slot + config.PollSuffix }

// setUp makes what "walpost init" would make.
func (d *demonstration) setUp(ctx context.Context) error {
	opt := setup.Desired{Slot: d.names.slot, Publication: d.names.slot, Checkpoint: true}
	if d.opt.source == config.SourceMessage {
		opt.Source = setup.Messages
	} else {
		opt.CreateTables, opt.Tables = true, []catalog.Table{d.table()}
	}
	if d.polls() {
		opt.Slot = d.names.cursor()
		opt.Source = setup.Window
	}
	_, err := setup.Install(ctx, d.conn, opt)
	return err
}

const (
	flushedSQL   = `select pg_current_wal_flush_lsn()::text`
	confirmedSQL = `select coalesce(confirmed_flush_lsn, '0/0')::text from pg_replication_slots where slot_name = $1`
)

// behind says whether PostgreSQL knows that everything is delivered which is committed by now. at moves
// as long as the relay does.
func (d *demonstration) behind(ctx context.Context, conn *pgx.Conn, instance *wire.Instance) (func() (over bool, at string, err error), error) {
	if d.polls() {
		return func() (bool, string, error) {
			left, _, err := poll.Waiting(ctx, conn, d.names.cursor(), d.table(), nil, 1)
			return left == 0, fmt.Sprintf("%d events", instance.Snapshot().EventsPublished), err
		}, nil
	}
	target, err := queryLSN(ctx, conn, flushedSQL)
	return func() (bool, string, error) {
		lsn, err := queryLSN(ctx, conn, confirmedSQL, d.names.slot)
		return lsn >= target, lsn.String(), err
	}, err
}

func queryLSN(ctx context.Context, conn *pgx.Conn, sql string, args ...any) (pglogrepl.LSN, error) {
	var text string
	if err := conn.QueryRow(ctx, sql, args...).Scan(&text); err != nil {
		return 0, fmt.Errorf("query the WAL position: %w", err)
	}
	return pglogrepl.ParseLSN(text)
}

const lagSQL = `select pg_wal_lsn_diff(pg_current_wal_lsn(), confirmed_flush_lsn)::bigint from pg_replication_slots where slot_name = $1`

// mostWaiting bounds what is counted.
const mostWaiting = 10_000

// lag is what PostgreSQL keeps for the relay, or how many rows wait for it.
func (d *demonstration) lag(ctx context.Context, conn *pgx.Conn) (string, error) {
	if d.polls() {
		rows, _, err := poll.Waiting(ctx, conn, d.names.cursor(), d.table(), nil, mostWaiting)
		return fmt.Sprintf("%d events", rows), err
	}
	var bytes int64
	if err := conn.QueryRow(ctx, lagSQL, d.names.slot).Scan(&bytes); err != nil {
		return "", fmt.Errorf("query the slot's lag: %w", err)
	}
	return size(bytes), nil
}

func size(bytes int64) string {
	if bytes < 10_000 {
		return fmt.Sprintf("%d B", bytes)
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}
