package tables

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot/catalog"
)

// Own returns the outbox of walpost's own configuration. An invalid mapping fails only what needs it.
func Own(cfg *config.Config) *Outbox {
	m := &ownMapping{cfg: cfg, mapper: new(event.Mapper)}
	m.router, m.invalid = route.New(rows.RouteOptions(cfg))
	if named := cfg.Postgres.Named(); len(named) > 0 {
		mapper, err := event.NewMapper(rows.EventTables(cfg, named))
		m.mapper, m.invalid = cmp.Or(mapper, m.mapper), cmp.Or(err, m.invalid)
	}
	return &Outbox{Mapping: m, Traits: Traits{
		Slot:        cfg.Postgres.Slot,
		Publication: cfg.Postgres.Publication,
		TimeZone:    cfg.Retention.TimeZone,
		Named:       rows.SlotTables(cfg.Postgres.Named()),
		HasPatterns: cfg.Postgres.HasPatterns(),
		Messages:    cfg.Messages(),
		Timed:       !cfg.Postgres.MapsTimestamp(),
		Template:    cfg.Routing(),
		Routing:     routingSettings(cfg),
		Topics:      m.router.Reaches,
		Produces:    m.router.Produces,
		Failover:    true,
	}}
}

// Polled returns the one table of the source poll.
func Polled(cfg *config.Config) catalog.Table { return rows.SlotTables(cfg.Postgres.Tables)[0] }

// routingSettings returns Traits.Routing. The names are a stored format.
func routingSettings(cfg *config.Config) map[string]string {
	settings := map[string]string{"topic": cfg.Routing()}
	for _, t := range cfg.Postgres.Tables {
		settings["columns.partition of "+t.String()] = t.Columns.Partition
		for key, column := range map[string]string{"aggregate_type": t.Columns.AggregateType, "aggregate_id": t.Columns.AggregateID} {
			if column != "" {
				settings["columns."+key+" of "+t.String()] = column
			}
		}
	}
	return settings
}

// ownMapping is the Mapping of postgres.tables and the topic template.
type ownMapping struct {
	cfg     *config.Config
	mapper  *event.Mapper // of the adopted tables
	router  *route.Router // only for checks: each translator has its own
	invalid error
}

func (m *ownMapping) Validate() error { return m.invalid }

// userTablesSQL leaves partitions out: their rows are published as those of the partitioned table.
const userTablesSQL = `
select n.nspname, c.relname from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.relkind in ('r', 'p') and not c.relispartition and n.nspname !~ '^pg_' and n.nspname <> 'information_schema'
 order by 1, 2`

func (m *ownMapping) Match(ctx context.Context, conn *pgx.Conn) (Found, error) {
	found := Found{Extend: true}
	var table catalog.Table
	all, _ := conn.Query(ctx, userTablesSQL)
	if _, err := pgx.ForEachRow(all, []any{&table.Schema, &table.Name}, func() error {
		if m.Selects(table) {
			found.Outbox = append(found.Outbox, table)
		}
		return nil
	}); err != nil {
		return found, pg.Describe(err)
	}
	CheckOwners(ctx, conn, found.Outbox)
	if len(found.Outbox) == 0 && len(m.cfg.Postgres.Named()) == 0 {
		found.Invalid = &problem.Error{
			Kind: ErrNoTable, Text: "no table matches " + m.cfg.Postgres.Tables[0].String(),
			Fix: problem.Plain("create the first outbox table, or correct postgres.tables: * stands for any characters, and names are case sensitive"),
		}
	}
	return found, nil
}

func (*ownMapping) Beyond(context.Context, *pgx.Conn) (Beyond, error) { return Beyond{}, nil }

// Selects is false for a table that the configuration also names in full.
func (m *ownMapping) Selects(table catalog.Table) bool {
	entry, ok := m.cfg.Postgres.Table(table.Schema, table.Name)
	return ok && entry.MatchedBy != nil
}

func (m *ownMapping) Adopt(_ context.Context, _ *pgx.Conn, names []catalog.Table) error {
	for _, name := range names {
		if _, known := m.mapper.Lookup(name.Schema, name.Name); known {
			continue
		}
		entry, _ := m.entry(name.Schema, name.Name)
		if _, err := m.mapper.Add(entry); err != nil {
			return err
		}
	}
	return nil
}

// entry returns the mapping of a table that postgres.tables names or matches.
func (m *ownMapping) entry(schema, name string) (event.Table, bool) {
	entry, ok := m.cfg.Postgres.Table(schema, name)
	return rows.EventTable(m.cfg, entry), ok
}

func (m *ownMapping) Adopted() (names []catalog.Table) {
	for _, t := range m.mapper.Tables() {
		names = append(names, catalog.Table{Schema: t.Schema, Name: t.Table})
	}
	return names
}

// Fits also checks a table that is not adopted.
func (m *ownMapping) Fits(rel *decoder.Relation) error {
	mapper, err := rows.MapperOf(m.cfg, rel.Namespace, rel.Name)
	if err = cmp.Or(m.invalid, err); err != nil {
		return err
	}
	return rows.Fits(mapper, m.router)(rel)
}

func (m *ownMapping) IDColumn(rel *decoder.Relation) string { return m.columnsOf(rel).ID }

func (m *ownMapping) KeyColumn(rel *decoder.Relation) string { return m.columnsOf(rel).AggregateID }

// columnsOf returns the mapped columns of a table. A renamed table gets the first adopted mapping that fits it.
func (m *ownMapping) columnsOf(rel *decoder.Relation) event.Columns {
	mapper, err := rows.MapperOf(m.cfg, rel.Namespace, rel.Name)
	if err != nil {
		mapper = m.mapper
	}
	for i := range mapper.Tables() {
		if plan, err := mapper.Compile(rel, i); err == nil {
			return plan.Columns()
		}
	}
	return event.Columns{}
}

func (m *ownMapping) Probe(rel *decoder.Relation, _ string) []route.Probe {
	return rows.Probes(m.cfg, rel)
}

func (m *ownMapping) NewComparingTranslator() (route.Translator, error) { return m.NewTranslator() }

func (m *ownMapping) NewPlanningTranslator() (route.Translator, error) { return m.NewTranslator() }

func (m *ownMapping) NewTranslator() (route.Translator, error) {
	router, err := route.New(rows.RouteOptions(m.cfg))
	if err = cmp.Or(m.invalid, err); err != nil {
		return nil, err
	}
	if m.cfg.Messages() {
		return route.NewMessages(router, rows.EventTable(m.cfg, config.Table{}))
	}
	translator := route.NewRows(m.mapper, router)
	translator.Match = m.entry
	return translator, nil
}

func (m *ownMapping) StreamTranslator(pg.Lender) (route.Translator, *route.Heartbeat, error) {
	translator, err := m.NewTranslator()
	return translator, nil, err
}
