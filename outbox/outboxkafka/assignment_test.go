package outboxkafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/segmentio/kafka-go"
)

func TestReadsBackOffForTwoSecondsAtMost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := scripted(t, Options{}, nil)
		began := time.Now()
		previous := began
		var longest time.Duration
		a.retryRead(t.Context(), func() error {
			longest = max(longest, time.Since(previous))
			previous = time.Now()
			if time.Since(began) < 10*time.Minute {
				return kafka.NotLeaderForPartition
			}
			return nil
		})
		if longest < time.Second || longest > 2*time.Second {
			t.Errorf("the longest wait was %v, want 1 to 2 s", longest)
		}
	})
}
