package start

import (
	"context"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// lists is the part of a connector's mapping that selects tables.
type lists struct {
	tables.Mapping
	spec *connectorconfig.Spec
}

func (l lists) Match(ctx context.Context, conn *pgx.Conn) (tables.Found, error) {
	return Match(ctx, conn, l.spec)
}

func (lists) Adopt(context.Context, *pgx.Conn, []catalog.Table) error { return nil }

func selectorOf(spec *connectorconfig.Spec) catalog.Selector {
	outbox := &tables.Outbox{Mapping: lists{spec: spec}, Traits: tables.Traits{Publication: spec.PublicationName, HasPatterns: true}}
	return outbox.Selector(true, zap.NewNop())
}
