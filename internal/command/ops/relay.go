package ops

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/observe/status"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// HasSession reports whether the relay with this status is connected to this database. The relay of another
// database, or of a clone, can have the same slot name and address.
func HasSession(ctx context.Context, conn *pgx.Conn, s *admin.Status) (has bool) {
	// The server cuts a long name off. Without the instance it tells nothing.
	const sql = `select exists (select from pg_stat_activity where datname = current_database() and application_name = $1::text)`
	return conn.QueryRow(ctx, sql, "walpost/"+s.Slot.Name+"/"+s.Instance).Scan(&has) == nil && has
}

// RefuseInDoubt stops a command that would publish from a database that may be a clone. It returns the checkpoint,
// or nil if there is none or it cannot be read.
func RefuseInDoubt(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (*checkpoint.Checkpoint, error) {
	left, _ := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err := relay.InDoubt(left); err != nil {
		return nil, &problem.Error{Code: cli.Decision, Err: err}
	}
	return left, nil
}

// askRelay is status.FetchLive for a command that may run the relay itself.
func (a *App) askRelay(ctx context.Context, cfg *config.Config, info *slot.Info) *health.Instance {
	if a.Running != nil {
		return status.LiveFrom(new(admin.StatusFrom(a.Running.Snapshot(), a.CompleteHint)))
	}
	return status.FetchLive(ctx, cfg.Admin.Listen, info)
}

// heldReasons are those of a relay that cannot do what a command has asked for.
var heldReasons = []string{"standby_missing", "standby_behind", "kafka_unreachable", "kafka_refuses", "kafka_silent", sink.Unavailable, sink.NotKept}

// relayHeld names what the relay waits for: a standby, a fault of Kafka, or room in the quarantine. Nil: there is none, or the relay cannot be asked.
func (a *App) relayHeld(ctx context.Context, cfg *config.Config, conn *pgx.Conn) error {
	info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil
	}
	live := a.askRelay(ctx, cfg, info)
	if live == nil || !slices.Contains(heldReasons, orEmpty(live.Reason)) {
		return nil
	}
	if list := ProblemsOf(live.Findings()); len(list) > 0 {
		return list[0]
	}
	return nil
}

// ownRelay gives the configuration with which this process may relay. It is nil where a relay runs.
func (a *App) ownRelay(ctx context.Context, conn *pgx.Conn) (*config.Config, error) {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return nil, err
	}
	info, err := Inspect(ctx, conn, cfg)
	if err != nil {
		return nil, Exit(err)
	}
	users, err := slot.KnownUsers(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil, Exit(err)
	}
	if info.Active || len(users) > 0 {
		return nil, nil
	}
	next, err := ReplacedBy(ctx, conn, info)
	if err != nil {
		return nil, err
	}
	if next != "" {
		return nil, &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("slot %q took the place of slot %q: a relay of the old slot would publish again what the new one has published", next, info.Name),
			HintText: fmt.Sprintf(`"walpost slot drop --slot %s --reason WHY" drops the old slot, and says what to do when it has events in quarantine`, shell.Quote(info.Name)),
		}
	}
	if cfg, err = a.Load(config.NeedPostgres | config.NeedSink); err != nil {
		return nil, err
	}
	if cfg.Sink != config.SinkKafka {
		return nil, cli.UsageError(fmt.Sprintf("--sink %s publishes nothing", cfg.Sink), "omit it")
	}
	if err := a.refuseNewKafka(ctx, conn, cfg); err != nil {
		return nil, err
	}
	if err := a.refuseOtherTopics(ctx, conn, cfg); err != nil {
		return nil, err
	}
	return cfg, nil
}

// withRelay calls f, which waits for something that a relay does, while one runs: the one that
// is there, or else one in this process, which is stopped when f returns. alone says that
// it was this one.
func (a *App) withRelay(ctx context.Context, conn *pgx.Conn, f func(context.Context) (string, error)) (outcome string, alone bool, err error) {
	cfg, err := a.ownRelay(ctx, conn)
	if err != nil {
		return "", false, err
	}
	if cfg == nil {
		outcome, err = f(ctx)
		return outcome, false, err
	}
	cfg.Admin.Listen = "" // the next relay's
	if cfg.Origin("log.level") == "default" {
		cfg.Log.Level = "warn"
	}
	cli.PrintNote(a.Stderr, "no relay runs: this command takes the slot and relays until it is done")
	var failed error
	interrupted := false
	// The relay stops softly at a signal, which would end ctx at once.
	err = a.RunRelay(context.WithoutCancel(ctx), cfg, func(ctx context.Context) {
		outcome, failed = f(ctx)
		interrupted = ctx.Err() != nil
	})
	switch {
	case err != nil && interrupted:
		return "", false, err
	case err != nil && failed == nil:
		a.Warn(err.Error(), "")
	}
	return outcome, true, failed
}
