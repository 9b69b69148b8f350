package slot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// standbyRoutine warns, from 17 on, that a standby of synchronized_standby_slots is away
// (slot.c). The server sends us nothing that this standby lacks, and goes on by itself when
// the standby is back.
const standbyRoutine = "StandbySlotsHaveCaughtup"

// held is the newest such warning.
type held struct {
	at, logged time.Time
	text       string
}

// heldFor is how long a warning counts: the server repeats it while it waits.
const heldFor = 15 * time.Second

func (s *Stream) heldBack(text string) {
	s.warned = true
	s.mu.Lock()
	now := time.Now()
	loud := now.Sub(s.held.logged) > time.Minute
	s.held.at, s.held.text = now, text
	if loud {
		s.held.logged = now
	}
	s.mu.Unlock()
	if loud {
		err := heldError(text)
		s.log.Warn("streaming is stalled until a required standby is available", zap.Error(err), zap.Stringer("hint", err.Remedy()))
	}
}

// heldNoMore is called with the first data after a warning: the server sends again.
func (s *Stream) heldNoMore() {
	s.warned = false
	s.mu.Lock()
	s.held.at = time.Time{}
	s.mu.Unlock()
}

// HeldBack says why the server keeps events back; nil: it does not.
func (s *Stream) HeldBack() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.held.at) > heldFor {
		return nil
	}
	return heldError(s.held.text)
}

func heldError(text string) *problem.Error {
	return &problem.Error{
		Kind: catalog.ErrServer, Err: &catalog.Cause{SQLState: pgerrcode.ObjectNotInPrerequisiteState},
		Text: "PostgreSQL withholds events until every standby in synchronized_standby_slots has received them: " + text,
		Fix: problem.Do("start that standby or, unless it is a newer primary than this server, " +
			"remove its slot from synchronized_standby_slots and reload the server").
			Or("If a promoted server still lists its own former slot there, remove that entry; " +
				"with Patroni leave the setting empty, and with CloudNativePG only the operator can change it"),
	}
}

// lagsAfter is how long a standby of synchronized_standby_slots may lack WAL before it is named.
const lagsAfter = 30 * time.Second

// awaitedWAL is a position of the primary that the standbys have to reach, and when it was read.
type awaitedWAL struct {
	lsn   pglogrepl.LSN
	since time.Time
}

// inspectWithStandbys is Inspect, and sets Info.HeldBack. Of a standby that is connected and hangs, the server gives no
// warning before its wal_sender_timeout.
func (m *Monitor) inspectWithStandbys(ctx context.Context, conn *pgx.Conn) (*Info, error) {
	var lagging string // the slot of a standby that lacks the awaited WAL
	info, err := inspectWith(ctx, conn, m.opt.Slot, func(b *pg.Batch) {
		b.Add(lackingSQL, []any{m.opt.Slot, m.awaited.lsn.String()}, []any{&lagging, nil, nil}, nil)
	})
	switch {
	case err != nil:
		return nil, err
	case m.awaited.lsn > info.CurrentLSN: // this is another server
		m.awaited = awaitedWAL{}
	case lagging == "":
		m.awaited = awaitedWAL{info.CurrentLSN, m.now()}
	case m.now().Sub(m.awaited.since) > lagsAfter:
		info.HeldBack = heldError(fmt.Sprintf("the standby of slot %q has not received WAL written before %s", lagging, m.awaited.since.UTC().Format(time.RFC3339)))
		info.HeldBack.Fix = problem.If("the standby is running", "check its disk, network and log").Else("otherwise %s", info.HeldBack.Remedy())
	}
	return info, nil
}

// lackingSQL finds a standby of synchronized_standby_slots that lacks WAL below $2, first one that is away. As for the
// stream, the setting counts only for a failover slot on a primary. Before 17 there is neither the setting nor that column.
const lackingSQL = `
select slot_name::text, active, coalesce(restart_lsn, '0/0')::text from pg_replication_slots
 where slot_type = 'physical' and coalesce(restart_lsn, '0/0') < $2::text::pg_lsn and not pg_is_in_recovery()
   and slot_name::text = any (regexp_split_to_array(lower(current_setting('synchronized_standby_slots', true)), '[\s,"]+'))
   and exists (select from pg_replication_slots s where s.slot_name = $1 and to_jsonb(s) ->> 'failover' = 'true')
 order by active, restart_lsn limit 1`

// AwaitStandbys waits until the standbys of synchronized_standby_slots have the WAL below lsn. It returns a
// pg.ErrNoStandby for one that is away or hangs.
func AwaitStandbys(ctx context.Context, conn *pgx.Conn, slot string, lsn pglogrepl.LSN) error {
	for was, moved := "", time.Now(); ; {
		var name, at string
		var connected bool
		switch err := conn.QueryRow(ctx, lackingSQL, slot, lsn.String()).Scan(&name, &connected, &at); {
		case errors.Is(err, pgx.ErrNoRows):
			return nil
		case err != nil:
			return pg.Describe(err)
		case connected && at != was: // one that only lags would never reach a newer snapshot either
			was, moved = at, time.Now()
		case !connected || time.Since(moved) > lagsAfter:
			why := "no standby is connected to"
			if connected {
				why = "replication is stalled on"
			}
			return &pg.Error{
				Err:  pg.ErrNoStandby,
				Text: fmt.Sprintf("the relay withholds rows until every standby in synchronized_standby_slots has received them: %s slot %q", why, name),
				Fix:  heldError("").Remedy(),
			}
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}
