package pg

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

// Why a server that answers is not the one to stream from. All of them pass:
// the next attempt may reach the right one.
var (
	// ErrStalePrimary is an old primary that came back.
	ErrStalePrimary = errors.New("stale primary")
	// ErrTwoPrimaries says that nothing tells which of two primaries is meant.
	ErrTwoPrimaries = errors.New("two primaries")
	// ErrAnotherServer says that one address leads to two servers.
	ErrAnotherServer = errors.New("another server")
	// ErrNewerPrimary ends a session on a server that is not the primary any more.
	ErrNewerPrimary = errors.New("newer primary")
	// ErrStandby is a standby where the DSN asks for none.
	ErrStandby = errors.New("a standby")
	// ErrDiverged says that the standby with the slot has WAL that the primary lacks.
	ErrDiverged = errors.New("the standby cannot follow")
	// ErrSlotAway says that the standby with the slot may be one that does not answer.
	ErrSlotAway = errors.New("the slot's server is unreachable")
)

// IsOfHosts says whether err is one of these.
func IsOfHosts(err error) bool {
	return errors.Is(err, ErrStalePrimary) || errors.Is(err, ErrTwoPrimaries) ||
		errors.Is(err, ErrAnotherServer) || errors.Is(err, ErrNewerPrimary) || errors.Is(err, ErrStandby) || errors.Is(err, ErrSlotAway) ||
		errors.Is(err, ErrDiverged)
}

// Server is what answered at an address.
type Server struct {
	Address    string
	SystemID   string // empty: not asked for, or not permitted
	Timeline   int32  // of a standby at least this; 0: not known
	Started    string // when its postmaster started, which tells two copies apart
	Database   string // the OID of the one that we are connected to
	InRecovery bool
	Snapshot   string // of a primary: it changes with the end of each transaction that has written
}

// same says whether two answers come from one server. One server may have several
// names.
func (s *Server) same(other *Server) bool {
	return s.Started == other.Started && s.sameCluster(other.SystemID)
}

// sameCluster takes what is not known for the same.
func (s *Server) sameCluster(systemID string) bool {
	return s.SystemID == systemID || s.SystemID == "" || systemID == ""
}

// The name of a WAL file begins with the timeline, and that of the position that
// is written now is right from the moment of a promotion on. The control file
// follows at the next checkpoint. One statement: a walsender of 14 takes no more.
const identitySQL = `select extract(epoch from pg_postmaster_start_time())::text, pg_is_in_recovery()::text,
 case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_lsn()) end,
 case when not pg_is_in_recovery() then pg_current_snapshot()::text end,
 (select oid::text from pg_database where datname = current_database())`

// What a standby knows of its timeline may be old, and is never too high. The
// view tells members of pg_monitor more.
const controlSQL = `select s.system_identifier::text,
 greatest(c.timeline_id, r.min_recovery_end_timeline, (select received_tli from pg_stat_wal_receiver))::text
 from pg_control_system() s, pg_control_checkpoint() c, pg_control_recovery() r`

// Identify asks a server which one it is. Where it refuses to say, the Server is nil.
func Identify(ctx context.Context, conn *pgconn.PgConn) (*Server, error) {
	row, err := ask(ctx, conn, identitySQL, 5)
	if err != nil || row == nil {
		return nil, err
	}
	s := &Server{Started: string(row[0]), InRecovery: string(row[1]) == "true", Snapshot: string(row[3]), Database: string(row[4])}
	if len(row[2]) >= 8 {
		if n, err := strconv.ParseInt(string(row[2][:8]), 16, 32); err == nil {
			s.Timeline = int32(n)
		}
	}
	return s, nil
}

// control adds what the control file says.
func (s *Server) control(ctx context.Context, conn *pgconn.PgConn) error {
	row, err := ask(ctx, conn, controlSQL, 2)
	if err != nil || row == nil {
		return err
	}
	s.SystemID = string(row[0])
	if s.InRecovery {
		if n, err := strconv.ParseInt(string(row[1]), 10, 32); err == nil {
			s.Timeline = int32(n)
		}
	}
	return nil
}

// ask returns the one row of a query. It is nil when the server refuses the query:
// a role may not have the right, and a managed service not the function.
func ask(ctx context.Context, conn *pgconn.PgConn, sql string, columns int) ([][]byte, error) {
	results, err := runCheck(ctx, conn, sql)
	if state := SQLState(err); state != "" && !passingStates[state] {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) < columns {
		return nil, WrongAnswer()
	}
	return results[0].Rows[0], nil
}

// stale is the error of an old primary. onPurpose is what to do if that is the one in use.
func stale(old *Server, newest int32, why string, onPurpose *problem.Remedy) error {
	return &Error{
		Err:  ErrStalePrimary,
		Text: fmt.Sprintf("the primary at %s is on timeline %d, but %s timeline %d: it is an old primary that is running again", old.Address, old.Timeline, why, newest),
		Fix: problem.Do("stop the old primary or point the DSN to the newest one, and save what applications wrote to the old primary before you rewind it").
			Else("If an older state was restored on purpose, %s", onPurpose),
	}
}

func twoPrimaries(a, b *Server) error {
	text := fmt.Sprintf("%s and %s are both primaries on timeline %d", a.Address, b.Address, a.Timeline)
	if !a.sameCluster(b.SystemID) {
		text = fmt.Sprintf("%s and %s are primaries of two database clusters (system identifiers %s and %s)", a.Address, b.Address, a.SystemID, b.SystemID)
	}
	return &Error{
		Err:  ErrTwoPrimaries,
		Text: text + ": cannot determine which one to use",
		Fix:  problem.Plain("stop the unused server, or remove it from --dsn; keep its data until you have confirmed that no application wrote to it"),
	}
}

func twoWritten(ours, old *Server) error {
	return &Error{
		Err: ErrTwoPrimaries,
		Text: fmt.Sprintf("%s (timeline %d) is also a primary and is committing transactions, which are not published: walpost streams from %s (timeline %d)",
			old.Address, old.Timeline, ours.Address, ours.Timeline),
		Fix: problem.Do("stop %s, and save the rows that exist only there before you rewind it", old.Address).
			Else("If applications are meant to use that server, as after a test promotion, instead stop %s and restart walpost, "+
				"which resumes from its previous position or reports a missing slot", ours.Address),
	}
}

func isStandby(s *Server) *Error {
	return &Error{
		Err:  ErrStandby,
		Text: s.Address + " is a standby",
		Fix: problem.Do("point the address to the primary, or list all hosts of the cluster in --dsn; " +
			"to read a slot on the standby, add target_session_attrs=standby").
			Or("If this is a restore paused at its recovery target, promote it with select pg_wal_replay_resume()"),
	}
}

func anotherServer(was, is *Server) error {
	return &Error{
		Err:  ErrAnotherServer,
		Text: fmt.Sprintf("the server behind %s has changed: its start time was %s and is now %s (Unix time)", is.Address, was.Started, is.Started),
		Fix: problem.Do("the server was restarted, or two servers are behind one name or proxy").
			Else("if the error persists, use the primary's own address in --dsn"),
	}
}
