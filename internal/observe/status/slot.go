package status

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
)

const (
	// muchLag is more than a publishing relay leaves unconfirmed without a write to its checkpoint.
	muchLag = 1 << 20
	// topicsShown is how long a change of the topic template is shown.
	topicsShown = 7 * 24 * time.Hour
)

// querySlot inspects the slot, its publication and the standbys.
func (g *Gatherer) querySlot(ctx context.Context, conn *pgx.Conn, at *pgx.ConnConfig, f *health.Facts) (err error) {
	if f.Slot, err = slot.Inspect(ctx, conn, f.Name); err != nil {
		return err
	}
	f.NoStandby = pg.MissingStandbys(ctx, conn)
	if f.Slot.InRecovery {
		g.queryPrimary(ctx, at, f)
	}
	if f.SlotErr = slot.CheckSlot(f.Slot, at.Database); f.Messages {
		f.SlotErr = slot.WithoutTable(f.SlotErr)
	}
	if err := g.queryPublication(ctx, conn, f); err != nil {
		return err
	}
	var began bool
	if f.WaitingSince, began, err = checkpoint.Late(ctx, conn, f.Name); failed(err) {
		return pg.Describe(err)
	}
	if !began && (f.Slot.LagBytes == nil || *f.Slot.LagBytes < muchLag) {
		f.WaitingSince = time.Time{}
	}
	if f.RelayCluster, err = checkpoint.KafkaInUse(ctx, conn, f.Name); failed(err) {
		return pg.Describe(err)
	}
	if f.TopicChange, err = checkpoint.LastTopicChange(ctx, conn, f.Name); failed(err) {
		return pg.Describe(err)
	}
	if f.TopicChange != nil && f.At.Sub(f.TopicChange.At) > topicsShown {
		f.TopicChange = nil
	}
	if !f.Slot.Exists {
		if !g.Connector {
			f.WrongSource = ForgottenSource(ctx, conn, g.Config)
		}
		f.TwoPrimaries = slot.OnOlderPrimary(ctx, at, f.Name, g.application())
		return nil
	}
	f.Standbys = slot.LookAtStandbys(ctx, at, g.application(), f.Slot)
	var since *time.Time
	if !f.Slot.Active && conn.QueryRow(ctx, inactiveSince, f.Name).Scan(&since) == nil && since != nil {
		f.LastActive = *since
	}
	return nil
}

// inactiveSince is null before PostgreSQL 17.
const inactiveSince = `select (to_jsonb(s) ->> 'inactive_since')::timestamptz from pg_replication_slots s where slot_name = $1`

// queryPublication resolves the outbox tables and checks what depends on them.
func (g *Gatherer) queryPublication(ctx context.Context, conn *pgx.Conn, f *health.Facts) (err error) {
	if f.Tables = g.Tables; g.Select != nil {
		var matches slot.Matches
		matches, err = g.Select(ctx, conn, false)
		if f.Tables = slices.Concat(g.Tables, matches.Tables); err == nil && len(f.Tables) == 0 {
			err = matches.Err
		} else {
			f.Unpublished = matches.Err
		}
	}
	if err == nil {
		f.Published, err = slot.CheckPublication(ctx, conn, g.Config.Postgres.Publication, f.Tables)
	}
	if err == nil && !g.Connector {
		err = slot.CheckComplete(ctx, conn, f.Published, f.Tables)
	}
	if unanswered(err) {
		return err
	}
	if f.PublicationErr = err; f.Tables == nil {
		return nil
	}
	if f.SlotErr == nil {
		if f.SlotErr = source.CheckOwner(ctx, conn, g.Config, f.Tables); unanswered(f.SlotErr) {
			return f.SlotErr
		}
	}
	if len(f.Tables) > 0 {
		f.Deleting, _ = verify.DeletingTables(ctx, conn, f.Name, f.Tables) // only advice
	}
	if g.IDColumn == nil {
		return nil
	}
	switch err := rows.Reused(ctx, conn, f.Name, f.Tables, g.IDColumn); {
	case pg.IsNotPlain(err):
		f.Skipped = append(f.Skipped, fmt.Errorf("it is not checked whether ids are given again: %w", err))
	case unanswered(err):
		return err
	default:
		f.Reused = err
	}
	return nil
}

// queryPrimary counts the lag of a slot on a standby from the end of the primary's WAL, where the DSN names
// both. It also checks the primary's synchronous standbys and its oldest transaction.
func (g *Gatherer) queryPrimary(ctx context.Context, at *pgx.ConnConfig, f *health.Facts) {
	conn, err := pg.Connect(ctx, pg.Primary(at), g.application())
	if err != nil {
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	f.NoStandby = pg.MissingStandbys(ctx, conn)
	_ = f.Slot.FindOpenTransaction(ctx, conn) // without it, status only names none
	if end, _, err := slot.Ended(ctx, conn); err == nil {
		f.Slot.Follow(end)
	}
}

// ForgottenSource is for a command that finds no slot. It is an error if a cursor has the slot's name and the
// configuration names no source: the relay probably polls, and a new slot would only retain WAL.
func ForgottenSource(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if cfg.Origin("source") != "default" {
		return nil
	}
	if cursor, err := checkpoint.ReadCursor(ctx, conn, cfg.Postgres.Slot+config.PollSuffix); err != nil || cursor == nil {
		return nil // a role that may not read the cursors goes on as without them
	}
	return cli.UsageError(fmt.Sprintf("%q has a cursor for polling and no slot, and this command names no source", cfg.Postgres.Slot),
		"add --source poll; if you mean a slot, as when you change to one, add --source slot")
}

// GuardInput says how near the WAL limit is, for a command that has not asked the instance yet.
func GuardInput(ctx context.Context, conn *pgx.Conn, cfg *config.Config, info *slot.Info) guard.Input {
	left, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		left = nil
	}
	var live *health.Instance
	if lags(info) {
		live = FetchLive(ctx, cfg.Admin.Listen, info)
	}
	return guardInput(cfg, info, left, live)
}

func lags(info *slot.Info) bool {
	return info.Active && info.LagBytes != nil && *info.LagBytes >= muchLag
}

// guardInput takes the WAL's growth from the last checkpoint. A stalled relay keeps rewriting its checkpoint,
// but knows since when the slot has not moved.
func guardInput(cfg *config.Config, info *slot.Info, left *checkpoint.Checkpoint, live *health.Instance) guard.Input {
	in := guard.Input{Slot: info, Budget: int64(cfg.Guard.WALBudget)}
	if left != nil {
		in.Rate = guard.Since(info, uint64(left.LSN), left.SavedAt)
	}
	if lags(info) && live != nil && live.State == string(health.Holding) && live.LagSeconds != nil && info.ConfirmedFlushLSN != nil {
		since := info.ServerTime.Add(-time.Duration(*live.LagSeconds * float64(time.Second)))
		in.Rate = max(in.Rate, guard.Since(info, uint64(*info.ConfirmedFlushLSN), since))
	}
	return in
}

// judgeWAL takes the instance's budget if the configuration has none, so that both find the same stage.
func judgeWAL(cfg *config.Config, info *slot.Info, left *checkpoint.Checkpoint, last *admin.Status) guard.Verdict {
	in := guardInput(cfg, info, left, LiveFrom(last))
	if last != nil && last.WALGuard != nil && in.Budget == 0 {
		w := last.WALGuard
		in.Budget, in.Rate, in.Others = w.Budget, max(in.Rate, w.Growth), w.Growth
		for stage := guard.Notice; stage <= guard.Release; stage++ {
			if stage.String() == w.Stage {
				in.Before = stage
			}
		}
	}
	return guard.Judge(in)
}
