package tables

import (
	"context"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Beyond is what a connector asks for beyond the outbox. Only the stream delivers it: no snapshot or backfill does.
type Beyond struct {
	Tables     []catalog.Table // their changes are published unrouted; heartbeat and signal tables do not count
	InSnapshot []catalog.Table // those of Tables whose rows Debezium's snapshot publishes
	Messages   bool            // message.prefix.include.list selects logical messages
}

// String names those records, and is empty if the connector asks only for the outbox.
func (b Beyond) String() string {
	var parts []string
	if len(b.Tables) > 0 {
		parts = append(parts, "changes to "+words.FirstNames(catalog.TableNames(b.Tables)))
	}
	if b.Messages {
		parts = append(parts, "logical messages")
	}
	return strings.Join(parts, " and ")
}

// CheckSnapshot returns an error if a snapshot of the outbox tables would omit rows that the connector asks for.
func (b Beyond) CheckSnapshot(ctx context.Context, conn *pgx.Conn, outbox []catalog.Table) error {
	var omitted []catalog.Table
	for _, table := range b.InSnapshot {
		found, err := mayHaveRows(ctx, conn, table)
		if err != nil {
			return err
		}
		if found {
			omitted = append(omitted, table)
		}
	}
	if len(omitted) == 0 {
		return nil
	}
	return &problem.Error{
		Kind: catalog.ErrUnfit,
		Text: "the connector's snapshot includes the rows of " + words.FirstNames(catalog.TableNames(omitted)) + ", but walpost's snapshot reads only outbox tables",
		Fix: problem.Plain("if consumers need these rows, let Debezium finish its snapshot before walpost takes over; " +
			"otherwise set snapshot.include.collection.list to the outbox tables (" + words.FirstNames(catalog.TableNames(outbox)) + ")"),
	}
}

// mayHaveRows reports whether a table has rows, or the role cannot see that it has none.
func mayHaveRows(ctx context.Context, conn *pgx.Conn, table catalog.Table) (found bool, err error) {
	name := pg.QuoteQualified(table.Schema, table.Name)
	err = conn.QueryRow(ctx, "select row_security_active($1::text) or exists (select from "+name+")", name).Scan(&found)
	switch {
	case pg.SQLState(err) == pgerrcode.InsufficientPrivilege:
		return true, nil
	case err != nil:
		return false, pg.Describe(err)
	}
	return found, nil
}

// CheckSnapshot is Beyond.CheckSnapshot for the adopted tables.
func (o *Outbox) CheckSnapshot(ctx context.Context, conn *pgx.Conn) error {
	beyond, err := o.Beyond(ctx, conn)
	if err != nil {
		return err
	}
	return beyond.CheckSnapshot(ctx, conn, o.Adopted())
}
