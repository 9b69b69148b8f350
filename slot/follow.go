package slot

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Standstill is a standby that stays where it is, though its primary is elsewhere: what is
// committed there does not arrive.
type Standstill struct {
	Since   time.Time // by the clock of this machine
	Address string
	At      pglogrepl.LSN
	Primary pglogrepl.LSN
	Paused  bool
}

func (s *Standstill) String() string {
	return fmt.Sprintf("the relay reads from the standby at %s, which is stalled at %s while its primary is at %s: newer events are not being published", s.Address, s.At, s.Primary)
}

// Hint says what to do about it.
func (s *Standstill) Hint() string {
	if s.Paused {
		return "WAL replay is paused; on the standby, run: select pg_wal_replay_resume()"
	}
	return "check the standby's log, and that its primary_conninfo points to the primary; if it cannot follow a new primary, rebuild it from that primary"
}

// Lagging says why a standby has not replayed what a new slot needs.
func Lagging(ctx context.Context, standby *pgx.Conn) *pg.Error {
	s := Standstill{Paused: paused(ctx, standby)}
	return &pg.Error{
		Text: fmt.Sprintf("the slot cannot be created until the standby at %s has caught up with its primary", standby.PgConn().Conn().RemoteAddr()),
		Fix:  problem.Plain(s.Hint()),
	}
}

const pausedSQL = `select coalesce(pg_is_wal_replay_paused(), false)`

// paused is false where the standby does not tell.
func paused(ctx context.Context, standby *pgx.Conn) (is bool) {
	return pg.InquireRow(ctx, standby, pausedSQL).Scan(&is) == nil && is
}

// Follow notes how far the primary is that a standby follows: the lag is counted from there.
func (i *Info) Follow(primary pglogrepl.LSN) {
	if i.PrimaryLSN = primary; primary > i.CurrentLSN && i.ConfirmedFlushLSN != nil {
		i.LagBytes = new(max(int64(primary)-int64(*i.ConfirmedFlushLSN), 0))
	}
}

// Ahead says whether there is WAL that a stream at that position has not brought, on the server
// or on the primary that it follows.
func (i *Info) Ahead(of pglogrepl.LSN) bool {
	return max(i.CurrentLSN, i.PrimaryLSN) > of || i.Standstill != nil && i.PrimaryLSN < i.CurrentLSN
}

// follower is how far a standby was at the last look.
type follower struct {
	at     pglogrepl.LSN
	there  time.Time // since when the standby is at that position
	behind time.Time // since when the primary is elsewhere; zero: it is not
}

// look says since when a standby stands still while its primary is elsewhere; zero: it does not. The
// primary's position was read a while ago. It is lower than that of the standby when that has got more since,
// or when the primary is a new one, which lacks the end.
func (f *follower) look(at, primary pglogrepl.LSN, read, now time.Time) time.Time {
	if at != f.at {
		*f = follower{at: at, there: now}
	}
	switch elsewhere := primary > at || primary > 0 && primary < at && read.After(f.there); {
	case !elsewhere:
		f.behind = time.Time{}
	case f.behind.IsZero():
		f.behind = now
	}
	return f.behind
}

// follow compares a standby with its primary.
func (m *Monitor) follow(ctx context.Context, conn *pgx.Conn, info *Info) error {
	if !info.InRecovery || m.opt.Primary == nil {
		return nil
	}
	primary, read := m.opt.Primary()
	info.Follow(primary)
	since := m.follower.look(info.CurrentLSN, primary, read, m.now())
	if since.IsZero() {
		return nil
	}
	s := &Standstill{Since: since, Address: conn.PgConn().Conn().RemoteAddr().String(), At: info.CurrentLSN, Primary: primary}
	if err := pg.InquireRow(ctx, conn, pausedSQL).Scan(&s.Paused); err != nil {
		return catalog.Describe("check WAL replay on the standby", err)
	}
	info.Standstill = s
	return nil
}
