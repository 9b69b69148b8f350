package rows

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Compile returns the plan for a configured table. For a partition or a renamed table it takes the first mapping
// that fits.
func Compile(ctx context.Context, translator route.Translator, rel *decoder.Relation) (route.Plan, error) {
	if table, ok := translator.Lookup(rel.Namespace, rel.Name); ok {
		return translator.Compile(ctx, rel, table)
	}
	for table := range translator.Tables() { // a partition, or renamed since
		if plan, err := translator.Compile(ctx, rel, table); err == nil || pg.IsLocked(err) {
			return plan, err
		}
	}
	return nil, fmt.Errorf("table %s.%s is not configured", rel.Namespace, rel.Name)
}

// eachRecord calls each with the record of every row that has one of the ids, skipping rows that make none. It
// needs an open transaction.
func (o Outbox) eachRecord(ctx context.Context, conn *pgx.Conn, translator route.Translator, def *slot.Definition, id slot.Column, ids []string, each func(id string, r *sink.Record)) error {
	maker, err := NewMaker(ctx, translator, def, o.Were)
	if err != nil {
		return err
	}
	var columns []string
	for _, column := range def.Columns {
		columns = append(columns, pg.QuoteIdent(column.Name))
	}
	where, usable := byID(id, ids)
	for i, id := range usable {
		usable[i] = pg.QuoteLiteral(id)
	}
	where = strings.Replace(where, "$1", "array["+strings.Join(usable, ", ")+"]", 1)
	var away error // the callback does not return it: that would close the connection
	err = slot.EachRow(ctx, conn, def, append(columns, "concat("+pg.QuoteIdent(id.Name)+")"), where, func(row [][]byte, long *slot.Long) error {
		if away != nil {
			return nil
		}
		var rec sink.Record
		if publish, err := maker.Record(row[:len(def.Columns)], long, &rec); err == nil && publish {
			each(string(row[len(def.Columns)]), &rec)
		} else if event.IsRegistryAway(err) {
			away = err
		}
		return nil
	})
	return cmp.Or(err, away)
}

// Values returns a reader of record values from the outbox, for events that the quarantine keeps by reference. It
// is not safe for concurrent use.
func Values(slotName string, t *Translation) checkpoint.Values {
	var translator route.Translator // the relay's own belongs to the stream
	return func(ctx context.Context, conn *pgx.Conn, ids []string, each func(string, []byte)) (err error) {
		defer func() {
			if event.IsRegistryAway(err) {
				err = fmt.Errorf("%w: %w", checkpoint.ErrValuesLater, err)
			}
		}()
		if translator == nil {
			if translator, err = t.Again(ctx); err != nil {
				return err
			}
		}
		outbox, err := resolveCurrent(ctx, conn, slotName, t)
		if err != nil {
			return err
		}
		for _, def := range slices.Concat(outbox.Current, outbox.Older) {
			if id := idColumnIn(def, t.IDColumn); id != nil {
				if err := outbox.eachRecord(ctx, conn, translator, def, *id, ids, func(id string, r *sink.Record) { each(id, r.Value) }); err != nil {
					return err
				}
			}
		}
		return nil
	}
}
