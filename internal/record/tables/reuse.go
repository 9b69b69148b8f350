package tables

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// IDs is what the catalog and the mapping say about a table's event ids.
type IDs struct {
	pg.Uniqueness
	// IsKey reports that the id's column is also the record's key.
	IsKey bool
}

// Kind decides whether equal content proves the same event. A unique index shows only that two rows never had the same id
// at the same time, and with the partition key in it, not even that.
func (i IDs) Kind() sink.IDKind {
	switch {
	case i.Alone && i.KeepsRows:
		return sink.UniqueIDs
	case i.IsKey && i.Random:
		return sink.RandomKeyIDs
	case !i.IsKey && (i.Indexed || i.Random):
		return sink.DistinctIDs
	}
	return sink.ReusedIDs
}

// IDsOf describes the event ids of each table. A table that does not exist has no entry.
func (o *Outbox) IDsOf(ctx context.Context, conn *pgx.Conn) (map[catalog.Table]IDs, error) {
	set, err := o.Resolve(ctx, conn, ForLookup)
	if err != nil {
		return nil, err
	}
	return o.idsIn(ctx, conn, set.In(Current, Replaced))
}

// idsIn is IDsOf for resolved tables. Of several with the same name, the least certain one counts.
func (o *Outbox) idsIn(ctx context.Context, conn *pgx.Conn, set Set) (map[catalog.Table]IDs, error) {
	var oids []uint32
	var columns []string
	for _, t := range set {
		oids = append(oids, t.Definition.OID)
		columns = append(columns, o.IDColumn(rowchange.RelationOf(t.Definition)))
	}
	found, err := pg.FindUniqueness(ctx, conn, oids, columns)
	if err != nil {
		return nil, err
	}
	byName := make(map[catalog.Table]IDs, len(set))
	for i, t := range set {
		ids := IDs{Uniqueness: found[i], IsKey: columns[i] == o.KeyColumn(rowchange.RelationOf(t.Definition))}
		if other, known := byName[t.Name]; !known || ids.Kind() < other.Kind() {
			byName[t.Name] = ids
		}
	}
	return byName, nil
}

// Reuse returns the kinds of the tables' ids by the numbers that a translator gives the tables.
func (o *Outbox) Reuse(ctx context.Context, conn *pgx.Conn, translator route.Translator) (sink.Reuse, error) {
	byName, err := o.IDsOf(ctx, conn)
	if err != nil {
		return nil, err
	}
	reuse := make(sink.Reuse, len(byName))
	for name, ids := range byName {
		if source, ok := translator.Lookup(name.Schema, name.Name); ok {
			reuse[uint32(source)] = ids.Kind()
		}
	}
	return reuse, nil
}
