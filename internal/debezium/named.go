package debezium

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Named are the topics of the rows that are in the tables. It is nil where the column of route.by.field alone does not
// tell them.
func (t *Translator) Named(ctx context.Context, tables []*catalog.Definition) (map[string]bool, error) {
	if slices.ContainsFunc(t.opt.Spec.Router.After, func(c transform.Config) bool {
		return transform.NamesTopics(c.Class) && (c.Predicate != nil || strings.HasSuffix(c.Class, "TimestampRouter"))
	}) {
		return nil, nil
	}
	conn, err := pg.Connect(ctx, t.opt.Config, t.opt.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := conn.Exec(ctx, "set statement_timeout = 0"); err != nil {
		return nil, pg.Describe(err)
	}
	defer t.BindRegistry(ctx, nil)()
	topics := make(map[string]bool)
	for _, def := range tables {
		table, ok := t.Lookup(def.Schema, def.Name)
		if !ok {
			return nil, nil
		}
		if known, err := t.namedIn(ctx, conn, table, def, topics); err != nil || !known {
			return nil, err
		}
	}
	return topics, nil
}

// namedIn adds the topics of one table's rows. A row that has only the value which gives the topic tells it.
func (t *Translator) namedIn(ctx context.Context, conn *pgx.Conn, table int, def *catalog.Definition, topics map[string]bool) (known bool, err error) {
	rel := &decoder.Relation{OID: def.OID, Namespace: def.Schema, Name: def.Name}
	for _, c := range def.Columns {
		rel.Columns = append(rel.Columns, decoder.Column{Name: c.Name, TypeOID: c.TypeOID, TypeMod: c.TypeMod})
	}
	compiled, err := t.Compile(ctx, rel, table)
	if err != nil {
		return false, err
	}
	of := compiled.(*plan).current
	column := of.Columns().AggregateType
	at := columnIndex(rel, column)
	if at < 0 {
		return false, nil
	}
	row := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, Transaction: &decoder.Transaction{}, Ordinal: 1, New: make([]decoder.Value, len(rel.Columns))}
	for i := range row.New {
		row.New[i].Kind = decoder.Null
	}
	name := pg.QuoteIdent(column)
	rows, err := conn.Query(ctx, fmt.Sprintf("select distinct %s from %s where %[1]s is not null limit %[3]d", name, pg.QuoteQualified(def.Schema, def.Name), maxTopics+1),
		pgx.QueryResultFormats{pgx.TextFormatCode})
	if err != nil {
		return false, pg.Describe(err)
	}
	defer rows.Close()
	for n := 0; rows.Next(); n++ {
		if err := pg.Columns(1, rows.RawValues()); err != nil {
			return false, err
		}
		row.New[at] = decoder.Value{Kind: decoder.Text, Data: rows.RawValues()[0]}
		topic, _, ok := of.Place(row)
		if !ok || n == maxTopics {
			return false, nil
		}
		topics[topic] = true
	}
	if err := rows.Err(); err != nil {
		return false, pg.Describe(err)
	}
	return true, nil
}
