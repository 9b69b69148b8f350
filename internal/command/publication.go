package command

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/pg"
)

// IsPublicationUndecided reports whether the catalog has yet to decide between Debezium's default publication and
// walpost's own: see start.ChoosePublication.
func (a *App) IsPublicationUndecided(cfg *config.Config) bool {
	return a.Connector != nil && a.Connector.PublicationAutocreate == "all_tables" && !cfg.Postgres.PublicationChosen &&
		cfg.Origin("postgres.publication") == connectorconfig.DefaultOrigin && cfg.Postgres.Publication == a.Connector.PublicationName
}

// NoteUndecidedPublication names both possible publications, for a command that does not connect.
func (a *App) NoteUndecidedPublication(cfg *config.Config) {
	if a.IsPublicationUndecided(cfg) {
		a.Note(a.Textf("postgres.publication is %s instead if that publication exists, or if neither %s nor the slot does; %q shows the one in use",
			start.OwnPublication(cfg.Postgres.Slot), cfg.Postgres.Publication, walpost.Status))
	}
}

// ChoosePublication sets an undecided publication in cfg. Run does that for every session, so only a command that needs
// the name earlier, or opens no session, calls it.
func (a *App) ChoosePublication(ctx context.Context, cfg *config.Config) error {
	if !a.IsPublicationUndecided(cfg) {
		return nil
	}
	hosts, err := connection.Postgres(cfg)
	if err != nil {
		return err
	}
	conn, err := pg.Connect(ctx, hosts, "walpost/"+cfg.Postgres.Slot+"/start")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return a.choosePublicationOn(ctx, conn, cfg)
}

func (a *App) choosePublicationOn(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if !a.IsPublicationUndecided(cfg) {
		return nil
	}
	name, err := start.ChoosePublication(ctx, conn, cfg.Postgres.Slot, cfg.Postgres.Publication)
	if err != nil {
		return err
	}
	cfg.Postgres.Publication = name
	cfg.Postgres.PublicationChosen = true
	return nil
}
