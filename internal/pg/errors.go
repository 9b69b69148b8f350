package pg

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

// Error is a problem.Error that comes from a connection or a statement. Its own type tells callers that PostgreSQL is
// the source, and keeps it from counting as a definite answer about a slot or a table. It never holds a password.
type Error problem.Error

// The kinds of an Error. Without one, its cause decides whether it passes.
var (
	ErrNoPrimary = errors.New("no primary accepts connections") // see IsNoPrimary
	errPermanent = errors.New("permanent")                      // it does not pass, whatever its cause
)

func (e *Error) Error() string { return e.Text }

// Hint is the line printed below the error.
func (e *Error) Hint() string { return e.Remedy().String() }

// Remedy returns what to do.
func (e *Error) Remedy() *problem.Remedy { return e.Fix }

// Unwrap gives the cause.
func (e *Error) Unwrap() error { return e.Err }

// WrongAnswer is the error for an answer that does not have the form that its query gives.
func WrongAnswer() error {
	return &Error{
		Text: "the server's response does not match the query",
		Fix:  problem.Plain("check that --dsn points directly to PostgreSQL; set sslmode=verify-full and sslrootcert to verify the server's identity"),
	}
}

// Columns fails unless each row has at least n columns. The client library checks that only where it scans a row.
func Columns(n int, rows ...[][]byte) error {
	for _, row := range rows {
		if len(row) < n {
			return WrongAnswer()
		}
	}
	return nil
}

// SQLState is the code of the server's error in err, or empty.
func SQLState(err error) string {
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pe.Code
	}
	return ""
}

// IsMissingTable says that a statement names a table that does not exist, or whose schema does not.
func IsMissingTable(err error) bool {
	state := SQLState(err)
	return state == pgerrcode.UndefinedTable || state == pgerrcode.InvalidSchemaName
}

// IsMissingOwnTable reports whether a statement failed because the schema walpost, or a table in it, does not exist.
func IsMissingOwnTable(err error) bool {
	return IsMissingTable(err) && says(err, "walpost.", `"walpost"`)
}

// passingStates are errors that pass by themselves. IsPassing adds class 08.
var passingStates = map[string]bool{
	pgerrcode.SerializationFailure:  true,
	pgerrcode.DeadlockDetected:      true,
	pgerrcode.InsufficientResources: true,
	pgerrcode.DiskFull:              true,
	pgerrcode.OutOfMemory:           true,
	pgerrcode.TooManyConnections:    true,
	pgerrcode.ObjectInUse:           true, // the slot is active
	pgerrcode.LockNotAvailable:      true,
	pgerrcode.QueryCanceled:         true, // statement_timeout
	pgerrcode.AdminShutdown:         true,
	pgerrcode.CrashShutdown:         true,
	pgerrcode.CannotConnectNow:      true,
	pgerrcode.IdleSessionTimeout:    true,

	pgerrcode.IdleInTransactionSessionTimeout: true,
}

// IsPassing says whether err goes away by itself: trying again is right, and
// nothing that a person has set is wrong. What it does not know does not pass.
func IsPassing(err error) bool {
	if err == nil || errors.Is(err, context.Canceled) {
		return false
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Kind == errPermanent {
		return false
	}
	if refusedByPooler(err) {
		return false
	}
	if state := SQLState(err); state != "" {
		return passingStates[state] || strings.HasPrefix(state, "08")
	}
	return isNetwork(err) || notChosen(err) || IsOfHosts(err) || errors.Is(err, errNoToken) ||
		errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err)
}

// IsUnreachable says that no server has answered.
func IsUnreachable(err error) bool {
	return SQLState(err) == "" && !IsOfHosts(err) && !notChosen(err) && IsPassing(err)
}

func isNetwork(err error) bool {
	if ne, ok := errors.AsType[net.Error](err); ok && !isTLSAlert(ne) {
		return true
	}
	if _, ok := errors.AsType[syscall.Errno](err); ok {
		return true
	}
	for _, known := range []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, pgconn.ErrConnClosed} {
		if errors.Is(err, known) {
			return true
		}
	}
	return false
}

// refusals are what poolers answer who wants something that they never give.
var refusals = []string{
	"unsupported startup parameter",             // PgBouncer; for replication up to 1.22
	"extended query protocol not supported",     // PgBouncer, on a replication connection
	"support command-line options",              // RDS Proxy, for the startup parameter options
	"replication connections are not supported", // poolers of providers
	"replication connections are not allowed",
	"replication is not supported via a pooled",
}

func refusedByPooler(err error) bool { return says(err, refusals...) }

// throughPooler recognises a connection pooler in the place of the server, by
// what it answers. That is a fault only where no pooler may be.
func throughPooler(err error) bool {
	if SQLState(err) == pgerrcode.UndefinedObject {
		return isSharedSession(err) // otherwise the server itself, naming a parameter such as pgbouncer
	}
	return refusedByPooler(err) || says(err, "no more connections allowed (max_client_conn)", "pgbouncer", "pooler")
}

// isSharedSession reports whether requireOwnSession has failed.
func isSharedSession(err error) bool {
	return SQLState(err) == pgerrcode.UndefinedObject && says(err, ownSession)
}

// says looks for one of some signs in the server's error.
func says(err error, signs ...string) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return false
	}
	text := strings.ToLower(pe.Message + " " + pe.Detail)
	return slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(text, sign) })
}

// HistoryDeniedText is the message for a role that may not read what earlier relays have stored.
const HistoryDeniedText = "cannot determine whether events are missing in Kafka: this role lacks the privileges to read walpost's tables, for example after a restore without grants"
