package takeover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// DefaultSettle is the usual Release.Settle.
const DefaultSettle = 5 * time.Second

// Release waits for a slot, or ends the session that has it.
type Release struct {
	Config      *pgx.ConnConfig
	Application string
	Slot        string
	// Terminate ends the session of a holder that is no walpost.
	Terminate bool
	// DropsSlot reports that Debezium drops the slot when it stops, so that no hint may advise that.
	DropsSlot bool
	// Wait bounds how long it may take; 0: as long as it takes.
	Wait time.Duration
	// Settle is how long the slot must have been free: what holds it may have
	// records under way, which it still sends.
	Settle   time.Duration
	Interval time.Duration // between two looks; default 1 s
	Log      *zap.Logger
	// Held is set by Await where another program than walpost had the slot.
	Held bool
	// Taken is set by Await if it returned because another walpost has the slot.
	Taken bool

	conn  *pgx.Conn
	said  string // of which holder was spoken
	ended int    // sessions
}

// ErrHeld says that the slot was not released in time.
var ErrHeld = errors.New("the slot was not released")

// hint returns the advice for a slot that Debezium still has.
func (r *Release) hint() string {
	if r.DropsSlot {
		return copyFirstHint
	}
	return "stop the connector (before Kafka Connect 3.5, delete it), because pausing it does not release the slot. " +
		"If Strimzi's operator resumes it, set spec.state: stopped in its KafkaConnector (untested)"
}

// Holder names the session that has the slot.
func Holder(info *slot.Info) string {
	if !info.Active {
		return "nobody"
	}
	text := "a session"
	if info.ActivePID != nil {
		text = fmt.Sprintf("PID %d", *info.ActivePID)
	}
	var more []string
	if info.HolderApplication != "" {
		more = append(more, info.HolderApplication)
	}
	if info.HolderAddress != "" {
		more = append(more, "from "+info.HolderAddress)
	}
	if len(more) > 0 {
		text += " (" + strings.Join(more, " ") + ")"
	}
	return text
}

// isOurs says that a walpost has the slot.
func isOurs(info *slot.Info) bool {
	return info.Active && strings.HasPrefix(info.HolderApplication, ours)
}

// Await returns when the slot was free for as long as Settle, or when a walpost has
// it. When the connection fails, it tries again. An error is a slot that cannot be
// streamed from, a right that is missing, ErrHeld, or ctx's.
func (r *Release) Await(ctx context.Context) error {
	defer r.close(ctx)
	began := time.Now()
	var free time.Time // since when; zero: it is not
	for {
		info, err := r.look(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && !slot.IsPassing(err):
			return err
		case err != nil:
			r.Log.Warn("PostgreSQL is unreachable", zap.Error(err))
			free = time.Time{}
		case !info.Active && free.IsZero():
			free = time.Now()
			if err := slot.CheckSlot(info, r.Config.Database); err != nil {
				return err
			}
			r.Log.Info("the slot is free", zap.String("slot", r.Slot), zap.Duration("settle", r.Settle))
		case !info.Active:
		case isOurs(info):
			r.Log.Info("another walpost instance is using the slot; standing by", zap.String("slot", r.Slot), zap.String("holder", Holder(info)))
			r.Taken = true
			return nil
		default:
			free, r.Held = time.Time{}, true
			if err := r.held(ctx, info); err != nil {
				return err
			}
		}
		if !free.IsZero() && time.Since(free) >= r.Settle {
			return nil
		}
		if r.Wait > 0 && free.IsZero() && time.Since(began) > r.Wait {
			holder := "an unknown session"
			if info != nil {
				holder = Holder(info)
			}
			text := fmt.Sprintf("slot %q was not released within %s: it is in use by %s", r.Slot, r.Wait, holder)
			return &problem.Error{Text: text, Fix: problem.Plain(r.hint()), Err: ErrHeld}
		}
		if err := retry.Wait(ctx, r.pause(free)); err != nil {
			return err
		}
	}
}

// pause is the time to the next look.
func (r *Release) pause(free time.Time) time.Duration {
	d := r.Interval
	if d <= 0 {
		d = time.Second
	}
	if !free.IsZero() {
		d = min(d, max(r.Settle-time.Since(free), time.Millisecond))
	}
	return d
}

// Guard ends the sessions that take the slot before a walpost has it. It returns
// then, or with ctx.
func (r *Release) Guard(ctx context.Context) {
	defer r.close(ctx)
	for {
		info, err := r.look(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			r.Log.Debug("cannot query the slot", zap.Error(err))
		case isOurs(info):
			return
		case info.Active:
			if err := r.held(ctx, info); err != nil {
				r.Log.Warn("cannot terminate the session that is using the slot", zap.Error(err))
			}
		}
		if retry.Wait(ctx, r.pause(time.Time{})) != nil {
			return
		}
	}
}

// held deals with a holder: it says who that is, or ends its session.
func (r *Release) held(ctx context.Context, info *slot.Info) error {
	holder := Holder(info)
	if !r.Terminate || info.ActivePID == nil {
		if r.said != holder {
			r.said = holder
			r.Log.Info("waiting for the slot to be released", zap.String("slot", r.Slot), zap.String("holder", holder),
				zap.String("hint", r.hint()))
		}
		return nil
	}
	// Only the session that was looked at, if it still has the slot.
	const terminate = `
select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1 and active_pid = $2`
	var done bool
	err := r.conn.QueryRow(ctx, terminate, r.Slot, *info.ActivePID).Scan(&done)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil // it has gone
	case pg.SQLState(err) == pgerrcode.InsufficientPrivilege:
		d := pg.Describe(err)
		return &problem.Error{
			Kind: catalog.ErrDenied, Err: d,
			Text: "the session using slot " + r.Slot + " cannot be terminated (" + holder + "): " + d.Error(),
			Fix:  problem.Plain("stop the connector, or grant pg_signal_backend to the role (only a superuser can terminate a superuser's session)"),
		}
	case err != nil:
		if d := pg.Describe(err); !pg.IsPassing(err) {
			return d
		}
		return nil
	case !done || r.said == holder:
		return nil // told before, and not gone yet
	}
	r.said = holder
	r.ended++
	fields := []zap.Field{zap.String("slot", r.Slot), zap.String("holder", holder), zap.Int("times", r.ended)}
	if r.ended == 1 {
		r.Log.Info("terminated the session that was using the slot", fields...)
		return nil
	}
	r.Log.Warn("terminated the session that was using the slot again after it reconnected", append(fields,
		zap.String("hint", "stop or pause the connector, otherwise it keeps reacquiring the slot; with Strimzi, set spec.state: stopped in its KafkaConnector (untested)"))...)
	return nil
}

// look inspects the slot on a connection that is kept.
func (r *Release) look(ctx context.Context) (*slot.Info, error) {
	if r.conn == nil || r.conn.IsClosed() {
		conn, err := pg.Connect(ctx, r.Config, r.Application)
		if err != nil {
			return nil, err
		}
		r.conn = conn
	}
	info, err := slot.Inspect(ctx, r.conn, r.Slot)
	if err != nil {
		r.close(ctx)
		return nil, err
	}
	if !info.Exists {
		return nil, slot.CheckSlot(info, r.Config.Database)
	}
	return info, nil
}

func (r *Release) close(ctx context.Context) {
	if r.conn != nil {
		_ = r.conn.Close(context.WithoutCancel(ctx))
		r.conn = nil
	}
}
