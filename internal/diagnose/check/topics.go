package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/slot/catalog"
)

// maxTopics bounds the sampled topics that are checked.
const maxTopics = 100

// topics are those to which the relay would publish.
type topics struct {
	names      []string
	notAllowed []string
	matches    func(string) bool // whether the routing can produce a name; may be nil
	sampled    bool              // false if the outbox could not be read
	allow      route.Allow
	dated      bool // the names depend on the time, so that earlier ones do not return
}

func (t *topics) add(name string, limit int) {
	list := &t.names
	if !t.allow.Has(name) {
		list = &t.notAllowed
	}
	if at, found := slices.BinarySearch(*list, name); !found && len(*list) < limit {
		*list = slices.Insert(*list, at, name)
	}
}

// sampleTopics routes a sample of the outbox rows.
func (d *database) sampleTopics(ctx context.Context) {
	if d.topics.sampled || !d.facts.Mapping.OK() || d.cfg.Sink != config.SinkKafka {
		return
	}
	d.mapping.routeSample(ctx)
}

func (d *connectorChecks) routeSample(ctx context.Context) {
	opt, spec := d.options, *d.options.Spec
	if slices.ContainsFunc(spec.Router.After, func(c transform.Config) bool { return strings.HasSuffix(c.Class, "TimestampRouter") }) {
		d.topics.sampled, d.topics.dated = true, true // only existing topics are checked
		return
	}
	// Routing converts the key, and the configured converter might register its schema.
	spec.Key, opt.Spec = connectorconfig.ConverterSpec{Class: kafkaconnect.ClassJSON}, &spec
	started, err := debezium.Start(ctx, opt)
	if err != nil {
		return
	}
	translator, err := started.NewTranslator()
	if err != nil {
		return
	}
	for _, t := range d.tables {
		if d.sampleTable(ctx, translator, t) != nil {
			return // the report lists the topics as not checked
		}
	}
	d.topics.sampled = true
}

func (d ownChecks) routeSample(ctx context.Context) {
	report, err := tablecheck.ReviewTopics(ctx, d.conn, d.cfg, d.tables)
	d.topics.sampled, d.facts.Routes = err == nil, report.Routes
	for _, topic := range report.Topics {
		d.topics.add(topic, maxTopics)
	}
	if report.Illegal != nil {
		d.facts.Routing.Err = report.Illegal
	}
	d.facts.Routing.Warn(report.Warnings...)
}

func (d *database) sampleTable(ctx context.Context, translator route.Translator, t catalog.Table) error {
	def, err := catalog.FindTable(ctx, d.conn, t)
	index, selected := translator.Lookup(t.Schema, t.Name)
	if err != nil || def == nil || !selected {
		return err
	}
	rel := rowchange.RelationOf(def)
	plan, err := translator.Compile(ctx, rel, index)
	if err != nil {
		return err
	}
	placed, ok := plan.(route.PlacedPlan)
	if !ok {
		return fmt.Errorf("cannot determine topics from the mapping of %s", t)
	}
	return tablecheck.SampleRows(ctx, d.conn, def, rel, func(c *decoder.Change) {
		if topic, _, _ := placed.Place(c); topic != "" {
			d.topics.add(topic, maxTopics)
		}
	})
}
