package mapping

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot/catalog"
)

// Propose reads the columns of a table and guesses its mapping.
func Propose(ctx context.Context, conn *pgx.Conn, cfg *config.Config, t config.Table, def *catalog.Definition) (*Proposal, error) {
	columns, err := describe(ctx, conn, def)
	if err != nil {
		return nil, err
	}
	p, err := Guess(t, columns)
	if err != nil {
		return nil, err
	}
	if t.RetentionCondition == "" && cfg.Retention.Condition == "" {
		p.proposeCondition(stateColumns(columns, cfg.Postgres.MarkColumn))
	}
	if t.SnapshotCondition == "" && cfg.Source != config.SourcePoll {
		if p.Table.SnapshotCondition, _ = GuessWaiting(ctx, conn, def, ""); p.Table.SnapshotCondition != "" {
			p.Why["snapshot_condition"] = "guessed; --snapshot initial publishes only these rows, which the old relay has neither sent nor cancelled"
		}
	}
	unknown, err := UnknownZone(ctx, conn, cfg, def)
	if err != nil {
		return nil, err
	}
	if unknown != nil {
		p.Why["time_zone"] = "the rows' time has no zone; name the one in which the application writes it"
	}
	if len(def.Generated) > 0 {
		p.Why["generated"] = "generated columns, which PostgreSQL does not publish by default: " +
			config.YAMLList(def.Generated, func(c catalog.Column) string { return config.YAMLText(c.Name) })
	}
	return p, nil
}

// Topic is a topic template with the reason for proposing it.
type Topic struct {
	Template, Why string
	Map           map[string]string // topics.map
	Comments      []string          // on the sampled rows
}

// Topics returns the templates to try for the tables, best first. The last one suits any table. If keep is set, the
// configured template comes first.
func Topics(tables []*Proposal, configured string, keep bool) []Topic {
	var topics []Topic
	changed := ""
	if keep {
		topics = append(topics, Topic{Template: configured, Why: "as configured"})
		changed = "; replaces " + config.YAMLText(configured) + ", for which a column is missing"
	}
	several := len(tables) > 1 || tables[0].Table.MatchedBy != nil
	for _, p := range tables {
		misleads := several && p.Topic == fixedTopic(p.Table) // it is named after one of the tables
		if p.Topic != "" && !misleads {
			topics = append(topics, Topic{Template: p.Topic, Why: p.Why["topic"] + changed})
		}
	}
	if several {
		return append(topics, Topic{Template: topicPerTable(tables), Why: "one topic for each table" + changed})
	}
	return append(topics, Topic{Template: fixedTopic(tables[0].Table), Why: "one topic for all tables" + changed})
}

// topicPerTable returns a template with the table's name as SQL writes it. It adds a filter if that name has
// characters that Kafka refuses, or if a pattern could match such a name.
func topicPerTable(tables []*Proposal) string {
	for _, p := range tables {
		name := catalog.Table{Schema: p.Table.Schema, Name: p.Table.Name}.String()
		if p.Table.MatchedBy != nil || strings.ContainsAny(name, `"$`) {
			return "outbox.event.<table|safe>"
		}
	}
	return "outbox.event.<table>"
}
