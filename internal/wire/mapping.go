package wire

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/mapping"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/slot"
)

// checkDefinition asks fits about a table in the catalog. If the table lacks only generated columns, the error says so.
func checkDefinition(def *slot.Definition, fits func(*decoder.Relation) error, publication string) error {
	with := func(generated []slot.Column) error {
		table := *def
		table.Columns = slices.Concat(def.Columns, generated)
		return fits(relay.RelationOf(&table))
	}
	err := with(nil)
	if err == nil {
		return nil
	}
	for i, column := range def.Generated {
		if with(def.Generated[:i+1]) == nil {
			return mapping.Generated(def.Table, column.Name, publication)
		}
	}
	return err
}

// mappingNotes says what the records of a configured table lack.
func mappingNotes(cfg *config.Config, def *slot.Definition) []*slot.Error {
	published := *def
	published.Generated = nil
	plan := planOf(cfg, &published)
	at := slices.IndexFunc(cfg.Postgres.Tables, func(t config.Table) bool { return t.Schema == def.Schema && t.Name == def.Name })
	if plan == nil || at < 0 {
		return nil
	}
	return mapping.Notes(cfg.Postgres.Tables[at], def, plan, cfg.Postgres.MarkColumn)
}

// fits checks a table when a session starts, and logs its mapping notes once.
func (w *wiring) fits(def *slot.Definition) error {
	cfg := w.opt.Config
	if err := checkDefinition(def, w.translation.Fits, cfg.Postgres.Publication); err != nil {
		return err
	}
	if _, noted := w.noted.LoadOrStore(def.Table, true); !noted && w.opt.Translation == nil {
		for _, note := range mappingNotes(cfg, def) {
			w.opt.Log.Warn(note.Text, zap.String("hint", note.HintText))
		}
	}
	return nil
}

// ProposeMapping returns a walpost.yaml under which every configured table is an outbox. Tables that are one already keep
// their mapping. The topic template stays, too, if it works and was chosen or serves such a table.
func ProposeMapping(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (string, error) {
	check, err := CheckTable(cfg)
	if err != nil {
		return "", err
	}
	proposed := *cfg
	proposed.Postgres.Tables = nil
	var proposals []*mapping.Proposal
	var defs []*slot.Definition
	keepTopic := cfg.Origin("topic") != "default"
	for _, t := range cfg.Postgres.Tables {
		def, err := slot.FindTable(ctx, conn, slot.Table{Schema: t.Schema, Name: t.Name})
		if err != nil {
			return "", err
		}
		p := &mapping.Proposal{Table: t}
		if def != nil {
			defs = append(defs, def)
		}
		if def == nil || check(def) == nil {
			keepTopic = true
		} else if p, err = mapping.Propose(ctx, conn, t, def); err != nil {
			return "", err
		}
		proposals, proposed.Postgres.Tables = append(proposals, p), append(proposed.Postgres.Tables, p.Table)
	}
	for _, topic := range mapping.Topics(proposals, cfg.Topic, keepTopic) {
		proposed.Topic = topic.Template
		if err = publishable(&proposed, defs); err == nil {
			return mapping.File(proposals, topic, cfg.Topics.Allow), nil
		}
	}
	return "", err
}

// publishable checks that the tables fit the configuration, and give what its topic template needs.
func publishable(cfg *config.Config, defs []*slot.Definition) error {
	check, err := CheckTable(cfg)
	if err != nil {
		return err
	}
	for _, def := range defs {
		if err := def.Check(check); err != nil {
			return err
		}
		if unrouted := topicWarnings(cfg, def, planOf(cfg, def)); len(unrouted) > 0 {
			return unrouted[0]
		}
	}
	return nil
}
