package tablecheck

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// ProposeMapping returns a walpost.yaml under which every configured table is an outbox. Tables that are one already keep
// their mapping. The topic template stays, too, if it works and was chosen or serves such a table.
func ProposeMapping(ctx context.Context, conn *pgx.Conn, cfg *config.Config, names []catalog.Table) (_ string, err error) {
	check := tables.Own(cfg).CheckTable
	proposed := *cfg
	proposed.Postgres.Tables = nil
	var proposals []*mapping.Proposal
	var defs []*catalog.Definition
	keepTopic := cfg.Origin("topic") != "default"
	for _, name := range names {
		t, _ := cfg.Postgres.Table(name.Schema, name.Name)
		if slices.ContainsFunc(proposed.Postgres.Tables, func(first config.Table) bool { return t.MatchedBy != nil && first.MatchedBy == t.MatchedBy }) {
			continue // a pattern gets the mapping of its first table
		}
		def, err := catalog.FindTable(ctx, conn, name)
		if err != nil {
			return "", err
		}
		p := &mapping.Proposal{Table: t}
		if def != nil {
			defs = append(defs, def)
		}
		if def == nil || check(def) == nil {
			keepTopic = true
		} else if p, err = mapping.Propose(ctx, conn, cfg, t, def); err != nil {
			return "", err
		} else if p.Table.SnapshotCondition == "" && mayHaveMarkedRows(ctx, conn, cfg, def) {
			p.Why["snapshot_condition"] = "rows were updated; if an old relay marks them, select the waiting ones here, or --snapshot initial sends them all again"
		}
		proposals, proposed.Postgres.Tables = append(proposals, p), append(proposed.Postgres.Tables, p.Table)
	}
	var order string
	if slices.ContainsFunc(proposed.Postgres.Tables, func(t config.Table) bool { return t.SnapshotCondition != "" }) {
		order = mapping.GuessOrder(ctx, conn, cfg, names)
	}
	for _, topic := range mapping.Topics(proposals, cfg.Topic, keepTopic) {
		proposed.Topic = topic.Template
		if strings.Contains(topic.Template, "<") {
			topic.Map = cfg.Topics.Map
		}
		if err = publishable(&proposed, defs); err == nil {
			return mapping.File(proposals, fitToRows(ctx, conn, &proposed, topic, keepTopic), cfg.Topics.Allow, order), nil
		}
	}
	return "", err
}

// fitToRows adjusts a proposed template to the values in the tables. inUse is that of route.Sample.Fix.
func fitToRows(ctx context.Context, conn *pgx.Conn, cfg *config.Config, topic mapping.Topic, inUse bool) mapping.Topic {
	sample, err := sampleTopics(ctx, conn, cfg, rows.SlotTables(cfg.Postgres.Tables))
	if err != nil {
		topic.Comments = []string{"The rows could not be sampled; check their topics with walpost check."}
		return topic
	}
	review := sample.Review()
	if len(review.Illegal) > 0 {
		topic.Comments = append(topic.Comments, config.YAMLText(topic.Template)+" would give no legal topic for "+words.FirstNames(review.Illegal))
	}
	if len(review.Collisions) > 0 {
		topic.Comments = append(topic.Comments, "with "+config.YAMLText(topic.Template)+", these values would collide: "+words.FirstNames(slices.Concat(review.Collisions...)))
	}
	if review.NeedsFix() {
		if fixed, after, ok := sample.Fix(inUse); ok {
			topic.Template, topic.Map, topic.Why, review = fixed.Topic, fixed.Map, topic.Why+"; adjusted to the sampled rows", after
		}
	}
	if routes := describeRoutes(review); routes != "" {
		topic.Comments = append(topic.Comments, routes)
	}
	return topic
}

// publishable checks that the tables fit the configuration, and give what its topic template needs.
func publishable(cfg *config.Config, defs []*catalog.Definition) error {
	check := tables.Own(cfg).CheckTable
	for _, def := range defs {
		if err := def.Check(check); err != nil {
			return err
		}
		if unrouted := topicWarnings(cfg, def, rows.PlanOf(cfg, def)); len(unrouted) > 0 {
			return unrouted[0]
		}
	}
	return nil
}
