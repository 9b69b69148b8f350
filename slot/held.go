package slot

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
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

func heldError(text string) *Error {
	return &Error{
		Kind: ErrServer, SQLState: pgerrcode.ObjectNotInPrerequisiteState,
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
