package sink

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestGivenUpRequestKeepsItsMemory: whatever ends the wait for an answer, a
// connection of the library may still be reading the request.
func TestGivenUpRequestKeepsItsMemory(t *testing.T) {
	t.Parallel()
	for _, stopping := range []bool{true, false} {
		runVirtual(t, fmt.Sprintf("stopping=%t", stopping), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			arrived := neverAnswered(c)
			r := newRig(t, c, nil)
			t.Cleanup(r.client.CloseIdle)
			enc, err := newEncoder("none")
			must.OK(t, err)
			s := sender{kafka: r.Kafka, broker: &broker{responseTimeout: client.NewResponseTimeout(time.Minute)}, enc: enc, size: 1}
			ctx, cancel := context.WithCancel(r.ctx)
			defer cancel()
			if stopping {
				go func() {
					<-arrived
					cancel()
				}()
			} else {
				s.broker.responseTimeout = client.NewResponseTimeout(100 * time.Millisecond)
			}
			must.OK(t, s.produce(ctx))
			if s.enc.Bytes() != nil || s.req != nil || s.readers != nil {
				t.Errorf("the next request would be written over this one: %d bytes of buffer, request %v", cap(s.enc.Bytes()), s.req)
			}
		})
	}
}
