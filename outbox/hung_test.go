package outbox

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

// A handler that does not heed the end of its context does not keep the event from its next owner.
func TestHungHandlerLetsGo(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c, next := b.consumer(ConsumerOptions{}), b.consumer(ConsumerOptions{})
	c.abortAfter = 1
	ctx, stop := context.WithCancel(b.ctx)
	r, err := c.Process(ctx, message("a", 1), func(ctx context.Context, tx pgx.Tx, m Message) error {
		if err := effect("billing")(ctx, tx, m); err != nil {
			return err
		}
		stop()
		r, err := next.Process(b.ctx, m, effect("billing"))
		if err != nil || r.Outcome != Applied {
			t.Errorf("the next owner: %s, %v", r.Outcome, err)
		}
		return nil
	})
	if err == nil {
		t.Errorf("%s, although it was given up", r.Outcome)
	}
	b.expect("1", `select count(*)::text from effects`)
}

// told passes on what is logged.
type told chan string

func (c told) Write(p []byte) (int, error) {
	c <- string(p)
	return len(p), nil
}

// An event that takes very long is logged while it does.
func TestSlowEventIsLogged(t *testing.T) {
	t.Parallel()
	b := setup(t)
	log := make(told, 10) // more than there are lines
	wait := func(_ context.Context, _ pgx.Tx, m Message) error {
		if m.Version == 2 {
			return nil
		}
		select {
		case line := <-log:
			if !strings.Contains(line, "event processing is taking a long time") || !strings.Contains(line, `aggregate="order`) {
				t.Error(line)
			}
		case <-b.ctx.Done():
			t.Error("nothing is logged")
		}
		return nil
	}
	c := b.consumer(ConsumerOptions{Log: slog.New(slog.NewTextHandler(log, nil))})
	c.slowAfter = 1
	must(c.Process(b.ctx, message("a", 1), wait))
	c = b.consumer(ConsumerOptions{Log: slog.New(slog.NewTextHandler(log, nil))})
	c.slowAfter = 1
	if _, err := c.ProcessBatch(b.ctx, []Message{message("b", 1), message("b", 2)}, wait); err != nil {
		t.Error(err)
	}
}
