package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Counted returns the tables whose event ids come from a sequence.
func (o *Outbox) Counted(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) (counted []string, err error) {
	defs, err := describeCheckingNamed(ctx, conn, tables) // tablescan.Sequence checks before it reads
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		def, c := defs[t], o.countedID(defs[t])
		if c == nil {
			continue
		}
		if sequence, _, err := tablescan.Sequence(ctx, conn, def, c.Name); err != nil {
			return nil, err
		} else if sequence != "" {
			counted = append(counted, t.String())
		}
	}
	return counted, nil
}

// Reused returns a problem.Error if a sequence will repeat the ids of events that only Kafka has, or that are in a
// renamed outbox table.
func (o *Outbox) Reused(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) error {
	lost, err := checkpoint.LastLostID(ctx, conn, o.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil
	}
	if err != nil {
		return pg.Describe(err)
	}
	defs, err := describeCheckingNamed(ctx, conn, tables) // tablescan.Sequence checks before it reads
	if err != nil {
		return err
	}
	for _, t := range tables {
		def, c := defs[t], o.countedID(defs[t])
		if c == nil {
			continue
		}
		sequence, last, err := tablescan.Sequence(ctx, conn, def, c.Name)
		if err != nil {
			return err
		}
		if sequence != "" && last < lost {
			return &problem.Error{
				Kind: catalog.ErrTable,
				Text: fmt.Sprintf("%s gives new events of %s the ids of events that only Kafka has, up to %d: consumers that deduplicate by id drop the new ones", sequence, t, lost),
				Fix:  problem.Plain(goOnBehind(sequence, lost)),
			}
		}
		if sequence == "" {
			continue
		}
		set, err := o.addRenamed(ctx, conn, Set{{Name: t, Definition: def}}, ForLookup)
		if err = cmp.Or(err, set.In(Refused).Err()); err != nil {
			return err
		}
		for _, older := range set.In(Replaced).Readable() {
			var given int64
			err := conn.QueryRow(ctx, "select coalesce(max("+pg.QuoteIdent(c.Name)+")::bigint, 0) from "+pg.QuoteQualified(older.Schema, older.Name)).Scan(&given)
			if err == nil && last < given {
				return &problem.Error{
					Kind: catalog.ErrTable,
					Text: fmt.Sprintf("%s gives new events of %s the ids of events of %s, up to %d: the relay and consumers that deduplicate by id drop the new ones", sequence, t, older, given),
					Fix:  problem.Plain(goOnBehind(sequence, given)),
				}
			}
		}
	}
	return nil
}

// countedID returns the id column of a table, which may be nil, unless no sequence can fill it.
func (o *Outbox) countedID(def *catalog.Definition) *catalog.Column {
	if def == nil {
		return nil
	}
	if c := o.idColumnIn(def); c != nil && c.Type != "uuid" {
		return c
	}
	return nil
}

// goOnBehind returns a statement that advances a sequence past last. It never moves the sequence back, so it is
// safe to run late. sequence is already quoted.
func goOnBehind(sequence string, last int64) string {
	return fmt.Sprintf("select setval(%s, greatest(%d, (select last_value from %s)))", pg.QuoteLiteral(sequence), last, sequence)
}
