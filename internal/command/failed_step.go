package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
)

// stepError marks an error that already names its step and server.
type stepError struct{ error }

func (e stepError) Unwrap() error { return e.error }

// KafkaStep names the step that failed with err, and the brokers. It returns nil if err is nil.
func KafkaStep(k *client.Client, step string, err error) error {
	if err == nil {
		return nil
	}
	return stepError{k.StepError(step, err)}
}

// NameServer adds the command and the server's address to an error from PostgreSQL or Kafka, and keeps its hint and
// exit code. A timeout that could come from either names both. Other errors are returned unchanged.
func (a *App) NameServer(err error, postgres string, brokers []string) error {
	server, cluster := "PostgreSQL at "+postgres, "Kafka at "+strings.Join(brokers, ",")
	switch {
	case err == nil, errors.As(err, new(stepError)), pg.IsConnectError(err), errors.Is(err, context.Canceled):
		return err
	case client.IsKafkaError(err):
		server = cluster
		err = &problem.Error{Text: client.ErrorText(err), Fix: problem.RemedyOr(err, client.Classify(err).Hint), Err: err}
	case pg.SQLState(err) != "", pgconn.Timeout(err), errors.Is(err, pgconn.ErrConnClosed), errors.As(err, new(*pg.Error)) && pg.IsPassing(err):
	case !errors.Is(err, context.DeadlineExceeded):
		return err
	case len(brokers) > 0:
		server += " or " + cluster
	}
	return stepError{fmt.Errorf("%w (during %s, %s)", err, a.Command, server)}
}

// nameServer is NameServer with the session's servers.
func (s *Session) nameServer(err error) error {
	postgres := pg.Address(s.Conn.Config())
	if s.SlotConn != s.Conn {
		postgres += " or " + pg.Address(s.ConnConfig)
	}
	// The driver reports a broken connection as a plain I/O error.
	if (s.Conn.IsClosed() || s.SlotConn.IsClosed()) && Coded(err) == nil && pg.IsPassing(err) {
		err = &pg.Error{Text: err.Error(), Fix: problem.RemedyOr(err, pg.Describe(err).Remedy()), Err: err}
	}
	return s.NameServer(err, postgres, s.Config.Kafka.Brokers)
}
