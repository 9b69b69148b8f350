package relay

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// kafkaAnswer is an error code as the sink's client has it: it looks like an
// error of the network.
type kafkaAnswer struct{}

func (kafkaAnswer) Error() string   { return "[47] Invalid Producer Epoch" }
func (kafkaAnswer) Timeout() bool   { return false }
func (kafkaAnswer) Temporary() bool { return false }

// TestClassifyBlamesTheRightOne: what a person reads names the server that has
// the fault.
func TestClassifyBlamesTheRightOne(t *testing.T) {
	t.Parallel()
	refused := &pgconn.PgError{Code: "28P01", Message: "password authentication failed"}
	for _, test := range []struct {
		name   string
		err    error
		action action
		reason string
	}{
		{"none", nil, reconnect, "stream_ended"},
		{"fenced in the look at Kafka", fmt.Errorf("begin: %w", &sink.FencedError{TransactionalID: "walpost-1-a", Err: kafkaAnswer{}}), yield, "taken_over"},
		{"fenced by a delivery", &client.Error{Verdict: client.Verdict{Class: sink.Fenced}}, yield, "taken_over"},
		{"checkpoint claimed", &progress.TakenOverError{Err: checkpoint.ErrTakenOver}, yield, "taken_over"},
		{"an answer of Kafka", &kafkaError{kafkaAnswer{}}, reconnect, "kafka_refuses"},
		{"Kafka's connection", &kafkaError{io.ErrUnexpectedEOF}, reconnect, "kafka_refuses"},
		{"PostgreSQL's connection", errStreamLost, reconnect, "postgres_unreachable"},
		{"a locked table", fmt.Errorf("look up: %w", &pgconn.PgError{Code: "55P03"}), reconnect, "table_locked"},
		{"password", fmt.Errorf("open: %w", pg.Describe(refused)), hold, "postgres_refuses"},
		{"a row that is too long for the server", fmt.Errorf("stream: %w", &problem.Error{Kind: slot.ErrUnsendable}), holdLong, "unsendable_row"},
		{"statement", fmt.Errorf("inspect: %w", &pgconn.PgError{Code: "42883"}), hold, "postgres_refuses"},
		{"checkpoint without rights", fmt.Errorf("%w: %w", checkpoint.ErrNoStore, pg.Describe(&pgconn.PgError{Code: "42501"})), hold, "postgres_refuses"},
		{"slot in use", &problem.Error{Kind: catalog.ErrInUse}, waitForSlot, "waiting_for_slot"},
		{"slot of a relay that prints", &problem.Error{Kind: slot.ErrOnlyPrinted}, waitForSlot, "only_printed"},
		{"slot of another program", &problem.Error{Kind: slot.ErrStranger}, waitForSlot, "another_program"},
		{"slot lost", &problem.Error{Kind: slot.ErrLost}, giveUp, "slot_lost"},
		{"events in a quarantine that is off", fmt.Errorf("begin: %w", quarantine.ErrNotEmpty), hold, "quarantine"},
		{"of neither", errors.New("snapshot: public.orders is not a configured table"), hold, "unexpected"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			if got := classify(test.err); got.action != test.action || got.reason.String() != test.reason {
				t.Errorf("action %d, reason %q; want %d, %q", got.action, got.reason, test.action, test.reason)
			}
		})
	}
}

func TestKafkaErrorSaysWhatToDo(t *testing.T) {
	t.Parallel()
	cause := &sink.FencedError{Err: kafkaAnswer{}}
	for _, test := range []struct {
		err  error
		want string
	}{
		{&kafkaError{cause}, problem.Hint(cause)},
		{&kafkaError{kafkaAnswer{}}, "check walpost's Kafka ACLs: READ on the topics, WRITE on its TransactionalId"},
	} {
		if got := health.RemedyOf(test.err).String(); got != test.want {
			t.Errorf("hint %q, want %q", got, test.want)
		}
	}
}
