package command_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/kafka/client"
)

func TestNameServer(t *testing.T) {
	a, brokers := command.App{Command: "walpost verify"}, []string{"kafka:9092"}
	for cause, want := range map[error]string{
		&pgconn.PgError{Code: "57014"}: "read (during walpost verify, PostgreSQL at db:5432)",
		&client.Error{}:                "read (during walpost verify, Kafka at kafka:9092)",
		context.DeadlineExceeded:       "read (during walpost verify, PostgreSQL at db:5432 or Kafka at kafka:9092)",
		context.Canceled:               "read",
		errors.New("bad flag"):         "read",
	} {
		var err error = &problem.Error{Code: cli.Decision, Text: "read", Fix: problem.Plain("hint"), Err: cause}
		for range 2 { // sessions can be nested
			err = a.NameServer(err, "db:5432", brokers)
		}
		if err.Error() != want || problem.Hint(err) != "hint" || cli.ExitCode(err) != cli.Decision {
			t.Errorf("%v: got %q, hint %q, exit code %d; want %q", cause, err, problem.Hint(err), cli.ExitCode(err), want)
		}
	}
}

func TestNameServerOfBrokenKafkaConnection(t *testing.T) {
	a, brokers := command.App{Command: "walpost verify"}, []string{"127.0.0.1:9092"}
	for cause, want := range map[error]string{
		io.ErrUnexpectedEOF:    "the broker closed the connection",
		os.ErrDeadlineExceeded: "timed out waiting for a response",
		syscall.EHOSTUNREACH:   "no route to host",
	} {
		k, err := client.New(client.Options{Brokers: brokers, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, cause }})
		if err != nil {
			t.Fatal(err)
		}
		_, err = k.Metadata(t.Context(), nil)
		k.CloseIdle()
		err = a.NameServer(err, "db:5432", brokers)
		if want += " (during walpost verify, Kafka at 127.0.0.1:9092)"; !strings.HasSuffix(fmt.Sprint(err), want) || problem.Hint(err) == "" {
			t.Errorf("got %q with the hint %q, want %q and a hint", err, problem.Hint(err), want)
		}
	}
}
