package start

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// Beyond returns what the connector asks for beyond the outbox. named are Options.Tables.
func Beyond(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, named []catalog.Table) (tables.Beyond, error) {
	beyond := tables.Beyond{Messages: spec.Router.MessageTopics && spec.Router.SelectsMessages()}
	if len(named) > 0 || spec.Router.Predicate == nil { // then every captured table goes to the router
		return beyond, nil
	}
	s, err := Compile(spec)
	if err != nil {
		return beyond, err
	}
	found, err := Select(ctx, conn, spec)
	if err != nil && !errors.Is(err, catalog.ErrTable) && !errors.Is(err, tables.ErrNoTable) { // a fault of the outbox is reported elsewhere
		return beyond, err
	}
	for _, t := range found.Others {
		if s.Fate(t) != router.Raw || Serves(t, spec) || slices.Contains(found.Outbox, t) {
			continue
		}
		beyond.Tables = append(beyond.Tables, t)
		if spec.SnapshotMode != "no_data" && s.inSnapshot(t) {
			beyond.InSnapshot = append(beyond.InSnapshot, t)
		}
	}
	return beyond, nil
}

// inSnapshot reports whether snapshot.include.collection.list selects a captured table.
func (s *Selection) inSnapshot(t catalog.Table) bool {
	return len(s.snapshot) == 0 || matches(s.snapshot, t.Schema+"."+t.Name)
}
