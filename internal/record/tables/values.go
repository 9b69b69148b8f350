package tables

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Values returns a reader of record values from the outbox, for events that the quarantine keeps by reference. It
// is not safe for concurrent use. newTranslator is Translator, or PlanningTranslator for a command that only reads.
func (o *Outbox) Values(newTranslator func(context.Context, *pgx.Conn) (route.Translator, error)) checkpoint.Values {
	var translator route.Translator
	return func(ctx context.Context, conn *pgx.Conn, ids []string, each func(string, []byte)) (err error) {
		defer func() {
			if event.IsRegistryAway(err) {
				err = fmt.Errorf("%w: %w", checkpoint.ErrValuesLater, err)
			}
		}()
		if translator == nil {
			if translator, err = newTranslator(ctx, conn); err != nil {
				return err
			}
		}
		set, err := o.Resolve(ctx, conn, ForHistory)
		if err != nil {
			return err
		}
		for _, t := range slices.Concat(set.In(Current), set.In(Replaced)) {
			if id := o.idColumnIn(t.Definition); id != nil {
				if err := t.eachRecord(ctx, conn, translator, *id, ids, func(id string, r *sink.Record) { each(id, r.Value) }); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// eachRecord calls each with the record of every row that has one of the ids, skipping rows that make none. It
// needs an open transaction.
func (t Table) eachRecord(ctx context.Context, conn *pgx.Conn, translator route.Translator, id catalog.Column, ids []string, each func(id string, r *sink.Record)) error {
	def := t.Definition
	defer route.BindRegistry(ctx, translator, nil)()
	maker, err := rows.NewMaker(ctx, translator, def, Set{t}.FormerNames())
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
	err = tablescan.EachRow(ctx, conn, def, append(columns, "concat("+pg.QuoteIdent(id.Name)+")"), where, func(row [][]byte, long *tablescan.Long) error {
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
