package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot"
)

// Bounds of the sample, so that the check is quick on any outbox.
const (
	samplePages = 200
	sampleRows  = 20000
	sampleBytes = 2000 // a larger value, usually the payload, is read as NULL
	maxTopics   = 100
)

// topics are those to which the relay would publish.
type topics struct {
	names      []string
	notAllowed []string
	matches    func(string) bool // whether the routing can produce a name; may be nil
	sampled    bool              // false if the outbox could not be read
	allow      route.Allow
}

// newTopics starts with what the configuration alone tells. own is nil for a connector.
func newTopics(cfg *config.Config, own *rows.Translation) (*topics, error) {
	allow, err := route.NewAllow(cfg.Topics.Allow)
	t := &topics{allow: allow, sampled: cfg.Messages()}
	if own != nil {
		t.matches = own.Topics
		if !strings.Contains(cfg.Topic, "<") {
			t.names, t.sampled = []string{cfg.Topic}, true
		}
	}
	return t, err
}

func (t *topics) add(name string) {
	list := &t.names
	if !t.allow.Has(name) {
		list = &t.notAllowed
	}
	if at, found := slices.BinarySearch(*list, name); !found && len(*list) < maxTopics {
		*list = slices.Insert(*list, at, name)
	}
}

// sampleTopics routes a sample of the outbox rows.
func (d *database) sampleTopics(ctx context.Context) {
	if d.topics.sampled || !d.facts.Mapping.OK() || d.cfg.Sink != config.SinkKafka {
		return
	}
	var translator route.Translator
	if d.connector == nil {
		translator = d.translation.Translator
	} else {
		opt, spec := *d.connector, *d.connector.Spec
		if slices.ContainsFunc(spec.Router.After, func(c transform.Config) bool { return strings.HasSuffix(c.Class, "TimestampRouter") }) {
			d.topics.sampled = true // the topic depends on the time of the event, so only existing topics are checked
			return
		}
		// Routing converts the key, and the configured converter might register its schema.
		spec.Key, opt.Spec = connectorconfig.ConverterSpec{Class: kafkaconnect.ClassJSON}, &spec
		t, err := debezium.Start(ctx, opt)
		if err != nil {
			return
		}
		translator = t
	}
	for _, t := range d.tables {
		if d.sampleTable(ctx, translator, t) != nil {
			return // the report lists the topics as not checked
		}
	}
	d.topics.sampled = true
}

const pagesSQL = `
select coalesce(sum(pg_relation_size(relid)), 0)::float8 / current_setting('block_size')::int
  from (select relid from pg_partition_tree($1::oid::regclass) union select $1::oid::regclass) t`

func (d *database) sampleTable(ctx context.Context, translator route.Translator, t slot.Table) error {
	def, err := slot.FindTable(ctx, d.conn, t)
	index, selected := translator.Lookup(t.Schema, t.Name)
	if err != nil || def == nil || !selected {
		return err
	}
	rel, name := rowchange.RelationOf(def), pg.QuoteQualified(t.Schema, t.Name)
	plan, err := translator.Compile(ctx, rel, index)
	if err != nil {
		return err
	}
	placed, ok := plan.(route.PlacedPlan)
	if !ok {
		return fmt.Errorf("the mapping of %s does not give topics", t)
	}
	if err := pg.MayRead(ctx, d.conn, name); err != nil {
		return err
	}
	var pages float64
	if err := d.conn.QueryRow(ctx, pagesSQL, def.OID).Scan(&pages); err != nil {
		return err
	}
	var columns []string
	for _, c := range rel.Columns {
		columns = append(columns, fmt.Sprintf("case when pg_column_size(%[1]s) <= %[2]d then %[1]s end", pg.QuoteIdent(c.Name), sampleBytes))
	}
	sql := fmt.Sprintf("select %s from %s tablesample system (%f) repeatable (0) limit %d", strings.Join(columns, ", "), name, 100*samplePages/max(pages, samplePages), sampleRows)
	sample, err := d.conn.Query(ctx, sql, pgx.QueryResultFormats{pgx.TextFormatCode})
	if err != nil {
		return err
	}
	defer sample.Close()
	change := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, Transaction: &decoder.Transaction{}, Ordinal: 1}
	for sample.Next() {
		change.New = change.New[:0]
		for _, data := range sample.RawValues() {
			value := decoder.Value{Kind: decoder.Text, Data: data}
			if data == nil {
				value.Kind = decoder.Null
			}
			change.New = append(change.New, value)
		}
		if topic, _, _ := placed.Place(change); topic != "" {
			d.topics.add(topic)
		}
	}
	return sample.Err()
}
