package health

import (
	"errors"
	"net"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Hint returns the hint of an error, or general advice if it has none.
func Hint(err error) string {
	if h := problem.Hint(err); h != "" {
		return h
	}
	if slot.IsPassing(err) || FromPostgres(err) {
		return "walpost retries automatically; if the error persists, check the PostgreSQL log and the network"
	}
	return "walpost retries automatically; if the error persists, report it as a bug and include this log"
}

// FromPostgres reports whether an error comes from the server or the connection to it.
func FromPostgres(err error) bool {
	if _, ok := errors.AsType[*pg.Error](err); ok {
		return true
	}
	_, network := errors.AsType[net.Error](err)
	return network || pg.SQLState(err) != ""
}

// KafkaOnlyHint is the next step for events that Kafka has and the database has lost.
const KafkaOnlyHint = `"walpost kafka-only" lists them; once you have reconciled them with the application's data, run "walpost kafka-only --close REASON"`
