package health

import (
	"cmp"
	"errors"
	"net"
	"regexp"
	"strings"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// RemedyOf returns the remedy of an error, or general advice if it has none.
func RemedyOf(err error) *problem.Remedy {
	if h := problem.RemedyOf(err); h != nil {
		return h
	}
	if pg.SQLState(err) != "" {
		return problem.RemedyOr(pg.Describe(err), "walpost retries automatically; if the error persists, check the PostgreSQL log")
	}
	if slot.IsPassing(err) || FromPostgres(err) {
		return problem.Do("walpost retries automatically; if the error persists, check the PostgreSQL log and the network")
	}
	return problem.Do("walpost retries automatically; if the error persists, report it as a bug and include this log")
}

// RefusalCode returns the code for an error with which PostgreSQL or its TLS handshake has answered.
func RefusalCode(err error) Code {
	switch {
	case pg.SQLState(err) == pgerrcode.DiskFull:
		return DiskFull
	case pg.IsPluginRefused(err):
		return ServerSetting
	case pg.IsExpired(err):
		return CertificateExpired
	case pg.IsTLS(err):
		return PostgresTLS
	}
	return PostgresRefuses
}

var quotedState = regexp.MustCompile(`SQLSTATE (\w{5})`)

// refusalCause returns PostgreSQL's name for the error in a text, or "". Only the text of a relay's error reaches other processes.
func refusalCause(text string) string {
	m := quotedState.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	return "PostgreSQL reports " + cmp.Or(strings.ToLower(wordStart.ReplaceAllString(pgerrcode.Name(m[1]), "$1$3 $2$4")), m[0])
}

// wordStart matches the boundaries between the words of a name such as ReadOnlySQLTransaction.
var wordStart = regexp.MustCompile(`([a-z])([A-Z])|([A-Z])([A-Z][a-z])`)

// FromPostgres reports whether an error comes from the server or the connection to it.
func FromPostgres(err error) bool {
	if _, ok := errors.AsType[*pg.Error](err); ok {
		return true
	}
	_, network := errors.AsType[net.Error](err)
	return network || pg.SQLState(err) != ""
}

// KafkaOnlyHint is the next step for events that Kafka has and the database has lost.
var KafkaOnlyHint = problem.Do("%q lists them; once you have reconciled them with the application's data, run %q", walpost.KafkaOnly, walpost.KafkaOnlyClose)

// PostgresFinding names the cause of a failed connection or query. It says "unreachable" only if nothing answered.
func PostgresFinding(err error) Finding {
	code, cause := RefusalCode(err), ""
	switch state := pg.SQLState(err); {
	case pg.IsLocked(err):
		code = TableLocked
	case state == pgerrcode.TooManyConnections:
		code = TooManyConnections
	case state == pgerrcode.InvalidPassword:
		code, cause = NotPermitted, "PostgreSQL refuses the password"
	case state == pgerrcode.InsufficientPrivilege:
		code, cause = NotPermitted, "the role lacks a privilege"
	case pgerrcode.IsInvalidAuthorizationSpecification(state):
		code = NotPermitted
	case state == pgerrcode.QueryCanceled:
		cause = "a query timed out or was cancelled"
	case state == pgerrcode.CannotConnectNow:
		code, cause = PostgresUnreachable, "PostgreSQL is starting or shutting down"
	case pgerrcode.IsOperatorIntervention(state):
		code, cause = PostgresUnreachable, "PostgreSQL closed the connection"
	case pg.IsPassing(err) && (state == "" || pgerrcode.IsConnectionException(state)): // the latter is a pooler's answer
		code = PostgresUnreachable
	}
	found := FindingOf(code, err)
	if cause != "" {
		found.Cause = cause
	}
	return found
}
