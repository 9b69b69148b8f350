package tablecheck

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot/catalog"
)

// TopicReport describes where a sample of the outbox rows would be published.
type TopicReport struct {
	Topics   []string
	Routes   string         // the values with their topics; empty if no row has one
	Illegal  *problem.Error // names the values that give no legal topic; nil if there are none
	Warnings []*problem.Error
}

// ReviewTopics routes a sample of the configured tables with walpost's own topic template.
func ReviewTopics(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (report TopicReport, err error) {
	sample, err := sampleTopics(ctx, conn, cfg, tables)
	if err != nil {
		return TopicReport{Warnings: splitWarnings(ctx, conn, cfg, tables, "")}, err
	}
	report.Warnings = splitWarnings(ctx, conn, cfg, tables, sample.Split())
	review, hint := sample.Review(), ""
	report.Topics, report.Routes = slices.Sorted(maps.Values(review.Topics)), describeRoutes(review)
	if review.NeedsFix() {
		hint = fixHint(cfg, sample)
	}
	if len(review.Illegal) > 0 {
		report.Illegal = tableProblem(fmt.Sprintf("the topic template %s gives no legal topic for %s: such events are quarantined", cfg.Topic, words.FirstNames(review.Illegal)), hint)
	}
	if len(review.Empty) > 0 {
		report.Warnings = append(report.Warnings, tableProblem(fmt.Sprintf("the topic template %s gives no topic for outbox rows in which a value is NULL or empty: such events are quarantined", cfg.Topic),
			"let the application write the value, or remove its placeholder from the template"))
	}
	for _, values := range review.Collisions[:min(len(review.Collisions), maxListed)] {
		var topics []string
		for _, value := range values {
			topics = append(topics, review.Topics[value])
		}
		w := tableProblem(fmt.Sprintf("the values %s collide in topic %s", words.FirstNames(values), topics[0]), "if that is intended, list them in topics.map; otherwise "+hint)
		if topics = slices.Compact(slices.Sorted(slices.Values(topics))); len(topics) > 1 {
			w = tableProblem(fmt.Sprintf("the values %s collide: Kafka creates only one of the topics %s, which differ only in . and _", words.FirstNames(values), words.FirstNames(topics)), hint)
		}
		report.Warnings = append(report.Warnings, w)
	}
	return report, nil
}

func tableProblem(text, hint string) *problem.Error {
	return &problem.Error{Kind: catalog.ErrTable, Text: text, Fix: problem.Plain(hint)}
}

func fixHint(cfg *config.Config, sample *route.Sample) string {
	fixed, _, ok := sample.Fix(true)
	hint := "set topic: " + config.YAMLText(fixed.Topic)
	if !ok || len(fixed.Map) > len(cfg.Topics.Map)+maxListed {
		hint = "give each value a topic in topics.map"
	} else if !maps.Equal(fixed.Map, cfg.Topics.Map) {
		hint = "set topics.map: " + config.YAMLMap(fixed.Map)
	}
	if len(cfg.Topics.Allow) > 0 {
		hint += ", and check that topics.allow covers the new topics"
	}
	return hint
}

func sampleTopics(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (*route.Sample, error) {
	sample, err := route.NewSample(rows.RouteOptions(cfg))
	if err != nil || !strings.Contains(cfg.Topic, "<") {
		return sample, err
	}
	defs, err := catalog.FindTables(ctx, conn, tables)
	if err != nil {
		return nil, err
	}
	var ev event.Event
	for _, t := range tables {
		if defs[t] == nil {
			continue
		}
		plan := rows.PlanOf(cfg, defs[t])
		if plan == nil {
			continue
		}
		if err := SampleRows(ctx, conn, defs[t], plan.Relation(), func(c *decoder.Change) {
			if plan.Event(c, &ev) != nil {
				plan.Aggregate(c, &ev)
			}
			sample.Add(&ev)
		}); err != nil {
			return nil, pg.Describe(err)
		}
	}
	return sample, nil
}

func describeRoutes(review route.Review) string {
	var routes []string
	for _, value := range slices.Sorted(maps.Keys(review.Topics)) {
		routes = append(routes, value+" to "+review.Topics[value])
	}
	if routes == nil {
		return ""
	}
	return "sampled rows route " + words.FirstNames(routes)
}

// maxListed bounds the values in one message.
const maxListed = 10
