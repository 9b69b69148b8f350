package consumer

import (
	"context"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

func TestRunSQL(t *testing.T) {
	t.Parallel()
	eachDriver(t, sqlDrivers, func(t *testing.T, s *service) {
		k := newTopic(t, 1)
		if outboxkafka.RunSQL(t.Context(), s.db, k.options(0), nil) == nil {
			t.Error("a nil handler was accepted")
		}
		k.publish(2, 1, 3, []byte(`{}`))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- outboxkafka.RunSQL(ctx, s.db, k.options(0), apply.onSQL) }()
		testkit.Await(t, "the effects", func() bool { return len(ended) > 0 || s.count("applied") >= 6 })
		cancel()
		must.OK(t, <-ended)
		s.checkApplied(6)
		if got := k.committed()[0]; got != 6 {
			t.Errorf("committed %d, want 6", got)
		}
	})
}
