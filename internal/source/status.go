package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Status supplies the facts of "walpost status" that depend on the source.
type Status interface {
	// NewFacts returns facts that name the source and have nothing else.
	NewFacts() *diagnose.Facts
	// Connect connects to the newest server among the hosts of at, and prefers one that has the slot.
	Connect(ctx context.Context, at *pgx.ConnConfig, application string) (*pgx.Conn, error)
	// Gather adds what PostgreSQL knows of the source. It returns an error only if no further query can succeed.
	Gather(ctx context.Context, conn *pgx.Conn, q StatusQuery, f *diagnose.Facts) error
	// Reconcile completes the gathered facts with the checkpoint and the status of the local instance; both may be
	// nil. It returns that status, or nil if the instance relays another source of the same name.
	Reconcile(f *diagnose.Facts, stored *checkpoint.Checkpoint, local *diagnose.Status) *diagnose.Status
	// Recall takes the place of Gather while PostgreSQL is unreachable: it adds what the local instance, which may be
	// nil, saw last.
	Recall(f *diagnose.Facts, local *diagnose.Status)
	// Unusable reports whether a relay would stop at once because the source is missing or lost. It also returns the
	// slot, if the source is one.
	Unusable(ctx context.Context, conn *pgx.Conn) (bool, *slot.Info, error)
}

// StatusQuery is what Gather needs besides the configuration.
type StatusQuery struct {
	Hosts       *pgx.ConnConfig // all hosts of the DSN
	Application string
	Outbox      *tables.Outbox
}

func (s slotSource) NewFacts() *diagnose.Facts {
	return &diagnose.Facts{Name: s.name(), Source: diagnose.SlotSource{}, Messages: s.cfg.Messages(), StreamsLarge: s.cfg.Postgres.Streaming}
}

func (c cursorSource) NewFacts() *diagnose.Facts {
	return &diagnose.Facts{Name: c.name(), Source: diagnose.CursorSource{}}
}

func (s slotSource) Connect(ctx context.Context, at *pgx.ConnConfig, application string) (*pgx.Conn, error) {
	return pg.Connect(ctx, pg.Newest(ctx, at, s.name(), application), application)
}

func (cursorSource) Connect(ctx context.Context, at *pgx.ConnConfig, application string) (*pgx.Conn, error) {
	return pg.Connect(ctx, pg.Newest(ctx, at, "", application), application)
}

// topicsShown is how long a change of the topic template is shown.
const topicsShown = 7 * 24 * time.Hour

// Gather inspects the slot, its publication and the standbys.
func (s slotSource) Gather(ctx context.Context, conn *pgx.Conn, q StatusQuery, f *diagnose.Facts) (err error) {
	if f.Slot, err = slot.Inspect(ctx, conn, f.Name); err != nil {
		return err
	}
	f.NoStandby = pg.MissingStandbys(ctx, conn)
	if f.Slot.InRecovery {
		queryPrimary(ctx, q, f)
	}
	if f.SlotErr = slot.CheckSlot(f.Slot, q.Hosts.Database); f.Messages {
		f.SlotErr = slot.WithoutTable(f.SlotErr)
	}
	each := &Queries{Conn: conn, Facts: f}
	each.Run(diagnose.OfPublication, func() error { return s.queryPublication(ctx, conn, q, f) })
	var began bool
	each.Run("the age of waiting events", func() (err error) {
		f.WaitingSince, began, err = checkpoint.Late(ctx, conn, f.Name)
		return err
	})
	if !began && (f.Slot.LagBytes == nil || *f.Slot.LagBytes < muchLag) {
		f.WaitingSince = time.Time{}
	}
	f.RelayCluster = Read(ctx, each, "the relay's Kafka cluster", checkpoint.KafkaInUse)
	f.TopicChange = Read(ctx, each, "the topic template", checkpoint.LastTopicChange)
	each.Run("the standbys", func() (err error) {
		f.Followers, err = Followers(ctx, conn, f.Slot)
		return err
	})
	if each.Err != nil {
		return each.Err
	}
	f.Sender = sampleSender(ctx, conn, f.Slot)
	if f.TopicChange != nil && f.At.Sub(f.TopicChange.At) > topicsShown {
		f.TopicChange = nil
	}
	if !f.Slot.Exists {
		if !q.Outbox.Connector {
			f.WrongSource = ForgottenSource(ctx, conn, s.cfg)
		}
		f.TwoPrimaries = slot.OnOlderPrimary(ctx, q.Hosts, f.Name, q.Application)
		return nil
	}
	f.Standbys = slot.LookAtStandbys(ctx, q.Hosts, q.Application, f.Slot)
	var since *time.Time
	if !f.Slot.Active && conn.QueryRow(ctx, inactiveSince, f.Name).Scan(&since) == nil && since != nil {
		f.LastActive = *since
	}
	return nil
}

// inactiveSince is null before PostgreSQL 17.
const inactiveSince = `select (to_jsonb(s) ->> 'inactive_since')::timestamptz from pg_replication_slots s where slot_name = $1`

// queryPublication resolves the outbox tables and checks what depends on them.
func (s slotSource) queryPublication(ctx context.Context, conn *pgx.Conn, q StatusQuery, f *diagnose.Facts) (err error) {
	selected, err := q.Outbox.Select(ctx, conn)
	if f.Tables = selected.Published; len(f.Tables) > 0 { // a running relay continues with these
		f.Unpublished, err = selected.Problem, nil
	}
	if err == nil {
		f.Published, err = catalog.CheckPublication(ctx, conn, s.cfg.Postgres.Publication, f.Tables)
	}
	if err == nil && !q.Outbox.Connector {
		err = catalog.CheckComplete(ctx, conn, f.Published, f.Tables)
	}
	if unanswered(err) {
		return err
	}
	if f.PublicationErr = err; f.Tables == nil {
		return nil
	}
	if f.SlotErr == nil {
		if err = CheckOwner(ctx, conn, s.cfg, f.Tables); unanswered(err) {
			return err
		}
		f.SlotErr = err
	}
	if len(f.Tables) > 0 {
		f.Deleting, _ = verify.DeletingTables(ctx, conn, f.Name, f.Tables) // only advice
	}
	if f.Messages {
		return nil
	}
	switch err := q.Outbox.Reused(ctx, conn, f.Tables); {
	case pg.IsNotPlain(err):
		f.Skipped = append(f.Skipped, fmt.Errorf("cannot check whether event ids are reused: %w", err))
	case unanswered(err):
		return err
	default:
		f.Reused = err
	}
	return nil
}

// queryPrimary counts the lag of a slot on a standby from the end of the primary's WAL, where the DSN names
// both. It also checks the primary's synchronous standbys and its oldest transaction.
func queryPrimary(ctx context.Context, q StatusQuery, f *diagnose.Facts) {
	conn, err := pg.Connect(ctx, pg.Primary(q.Hosts), q.Application)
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

// unanswered tells a failed query from a definite answer that something is wrong.
func unanswered(err error) bool {
	_, definite := catalog.Definite(err)
	return err != nil && (!definite || pg.SQLState(err) != "" && pg.IsPassing(err))
}

// Gather inspects the cursor and counts the pending rows.
func (c cursorSource) Gather(ctx context.Context, conn *pgx.Conn, q StatusQuery, f *diagnose.Facts) (err error) {
	f.Tables = q.Outbox.Named
	if f.Cursor, err = checkpoint.ReadCursor(ctx, conn, f.Name); err != nil {
		return pg.Describe(err)
	}
	if f.Cursor == nil {
		f.CursorErr = poll.Missing(ctx, conn, f.Name)
		return nil
	}
	if _, _, of := checkpoint.ShareOf(f.Name); of > 1 {
		f.Owner, _ = checkpoint.ReadWorker(ctx, conn, f.Cursor.Owner) // without it, events that wait for long show a fault
	}
	if f.Owner.Instance = f.Cursor.Owner; f.Clone != nil {
		return nil
	}
	each := &Queries{Conn: conn, Facts: f}
	each.Run(diagnose.OfWaitingRows, func() error { return c.queryWaiting(ctx, conn, f) })
	return each.Err
}

func (c cursorSource) queryWaiting(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) (err error) {
	if !f.Cursor.Held { // else a relay has accepted table and cursor, and its configuration may differ
		err = CheckCursor(ctx, conn, c.cfg)
	}
	if err == nil {
		f.Waiting, f.WaitingSince, err = poll.Waiting(ctx, conn, f.Name, f.Tables[0], RolesOf(c.cfg), diagnose.MostWaiting)
	}
	if errors.Is(err, catalog.ErrTable) || relay.NeedsDecision(err) {
		f.CursorErr, err = err, nil
	}
	return err
}

func (s slotSource) Reconcile(f *diagnose.Facts, stored *checkpoint.Checkpoint, local *diagnose.Status) *diagnose.Status {
	if local != nil && !local.Relays(f.Slot) {
		local = nil
	}
	f.WAL = judgeWAL(s.cfg, f.Slot, stored, local)
	return local
}

func (cursorSource) Reconcile(_ *diagnose.Facts, _ *checkpoint.Checkpoint, local *diagnose.Status) *diagnose.Status {
	return local
}

func (s slotSource) Recall(f *diagnose.Facts, local *diagnose.Status) {
	f.Slot = &slot.Info{Name: s.name()}
	if local != nil {
		f.Slot = local.Slot.Info()
	}
}

func (cursorSource) Recall(f *diagnose.Facts, local *diagnose.Status) {
	if local == nil || local.Cursor == nil {
		return
	}
	c := local.Cursor
	f.Cursor = &checkpoint.Cursor{Outbox: c.Table, Held: c.Held, LeaseUntil: c.LeaseUntil, Windows: c.Windows}
	if c.Held {
		f.Cursor.Owner = local.Instance
	}
}

func (s slotSource) Unusable(ctx context.Context, conn *pgx.Conn) (bool, *slot.Info, error) {
	info, err := s.Inspect(ctx, conn)
	return err == nil && slot.CheckSlot(info, conn.Config().Database) != nil, info, err
}

func (c cursorSource) Unusable(ctx context.Context, conn *pgx.Conn) (bool, *slot.Info, error) {
	cursor, err := checkpoint.ReadCursor(ctx, conn, c.name())
	return cursor == nil, nil, err
}
