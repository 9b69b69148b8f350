package comparecmd

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// builder turns rows into what walpost would publish.
type builder struct {
	*command.Session
	translator route.Translator
	tables     map[*decoder.Relation]*table
	payloads   bool
	variation  variation
	registry   bool // a converter uses a schema registry
	otherSlots bool // another connector may read the database
}

// table is the mapping of one version of a relation.
type table struct {
	selected bool
	plan     route.Plan
	unfit    error // why there is no plan
}

// otherSlotsSQL reports whether a program other than walpost is reading a slot that is neither the connector's nor its copy.
const otherSlotsSQL = `
select exists (select from pg_replication_slots join pg_stat_activity on pid = active_pid
 where database = current_database() and not temporary and slot_name not in ($1, $2) and application_name not like 'walpost/%')`

func newBuilder(ctx context.Context, s *command.Session, payloads bool) (*builder, error) {
	opt := s.StartOptions(s.Config, s.ConnConfig, zap.NewNop())
	opt.Application = application
	opt.Look = true
	opt.Spec.RegistersNothing = true
	outbox, err := debezium.Start(ctx, opt)
	if err != nil {
		return nil, command.StartExit(err)
	}
	b := &builder{Session: s, tables: map[*decoder.Relation]*table{}, payloads: payloads, variation: variationOf(&opt.Spec.Router)}
	for _, options := range []map[string]string{opt.Spec.Key.Options, opt.Spec.Value.Options, opt.Spec.Header.Options} {
		for key := range options {
			b.registry = b.registry || strings.HasSuffix(key, "registry.url")
		}
	}
	if err := s.Conn.QueryRow(ctx, otherSlotsSQL, s.Config.Postgres.Slot, opt.Spec.SlotName).Scan(&b.otherSlots); err != nil {
		return nil, pg.Describe(err)
	}
	b.translator, err = outbox.NewTranslator()
	return b, err
}

// build returns the event of a row, or nil if the row is none.
func (b *builder) build(ctx context.Context, row *decoder.Change) (*expected, error) {
	if row.Kind == decoder.KindRelation {
		b.refreshTable(ctx, row.Relation)
		return nil, ctx.Err()
	}
	t, err := b.findTable(ctx, row.Relation)
	if err != nil || ctx.Err() != nil {
		return nil, cmp.Or(err, ctx.Err())
	}
	if !t.selected && b.Connector == nil {
		return nil, nil
	}
	defer route.BindRegistry(ctx, b.translator, nil)()
	var rec sink.Record
	var publish bool
	switch {
	case t.unfit != nil:
		err = t.unfit
	case row.Long > 0:
		publish, err = rowchange.LongRow(row, t.plan, &rec)
	default:
		publish, err = t.plan.Record(row, &rec)
	}
	if event.IsRegistryAway(err) {
		return nil, cmp.Or(ctx.Err(), err)
	}
	if !publish && (!t.selected || row.Kind == decoder.KindUpdate && err == nil) {
		return nil, nil
	}
	e := &expected{
		id: b.eventID(rec.Headers), topic: rec.Topic, unselected: !t.selected, variation: b.variation,
		commit: uint64(row.Transaction.CommitLSN), committed: row.Transaction.CommitTime,
	}
	if c := b.Connector; c != nil && (c.Key.IsApicurio() || c.Value.IsApicurio()) {
		e.apicurio = new(route.SchemaIDsOf(b.translator).All)
	}
	if publish {
		e.setRecord(&rec, b.payloads)
		if b.Connector == nil {
			e.row, e.fingerprint = row, fingerprint(rec.Value)
		}
		if e.unselected {
			kind := "dropped"
			if b.otherSlots {
				kind = "unselected"
			}
			e.withheld = newDifference(kind, "a record", "does not select table "+row.Relation.Namespace+"."+row.Relation.Name)
		}
		return e, nil
	}
	for i, column := range row.Relation.Columns {
		if e.id == "" && !b.Outbox.NoID && column.Name == b.Outbox.IDColumn(row.Relation) {
			e.id = strings.Trim(string(row.New[i].Data), `"`)
		}
	}
	e.withheld = newDifference("dropped", "a record", "a transform drops the event")
	if err != nil {
		e.withheld = newDifference("rejected", "a record", cli.Cut(err.Error()))
		if b.registry {
			e.row = row
		}
	}
	return e, nil
}

// eventID returns the id in a record's headers. It removes quotes, so that records pair although their header
// converters differ.
func (b *builder) eventID(headers []sink.Header) string {
	return strings.Trim(route.EventID(b.translator, headers), `"`)
}

// refreshTable follows a change of defaults or NOT NULL, as the relay does when the server describes a table again.
func (b *builder) refreshTable(ctx context.Context, rel *decoder.Relation) {
	if t := b.tables[rel]; t != nil && t.selected {
		if plan, ok := t.plan.(route.CatalogPlan); ok {
			t.unfit = plan.Refresh(ctx)
		}
	}
}

// findTable also maps a table that the file does not select, because the running connector may select it.
func (b *builder) findTable(ctx context.Context, rel *decoder.Relation) (*table, error) {
	if t := b.tables[rel]; t != nil {
		return t, nil
	}
	index, selected := b.translator.Lookup(rel.Namespace, rel.Name)
	if !selected {
		root, _, _, err := catalog.Root(ctx, b.Conn, "", rel.OID)
		if err != nil {
			return nil, err
		}
		root = cmp.Or(root, catalog.Table{Schema: rel.Namespace, Name: rel.Name})
		adopted, err := b.translator.(route.Adopter).Adopt(ctx, rel, root.Schema, root.Name)
		if err != nil {
			return nil, err
		}
		index, selected = b.translator.Lookup(root.Schema, root.Name)
		selected = selected || adopted
	}
	t := &table{selected: selected, unfit: errors.New("the connector selects no table")}
	if len(b.translator.Tables()) > 0 {
		t.plan, t.unfit = b.translator.Compile(ctx, rel, index)
	}
	if pg.IsLocked(t.unfit) {
		if selected {
			return nil, t.unfit
		}
		b.Note("skipping a table that the file does not select: " + t.unfit.Error())
	}
	b.tables[rel] = t
	return t, nil
}
