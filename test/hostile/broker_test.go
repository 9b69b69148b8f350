package hostile

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// hugeAnswer announces two thousand million of whatever it should have.
type hugeAnswer struct{ kmsg.Response }

func (hugeAnswer) AppendTo(b []byte) []byte { return append(b, bytes.Repeat([]byte{0x7f}, 64)...) }

// TestHugeLengths: a broker answers with lengths, and fewer bytes than they say.
func TestHugeLengths(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, r.name+".order"))
	must.OK(t, err)
	t.Cleanup(c.Close)
	r.brokers = c.ListenAddrs()
	for i, key := range []kmsg.Key{kmsg.Metadata, kmsg.Produce} {
		var right atomic.Bool
		c.ControlKey(int16(key), func(req kmsg.Request) (kmsg.Response, error, bool) {
			if right.Load() {
				return nil, nil, false
			}
			c.KeepControl()
			return hugeAnswer{req.ResponseKind()}, nil, true
		})
		if i == 0 {
			r.start()
		}
		r.event("order", "a", 10)
		r.relay.Await("a word of the answer to "+key.Name(), func() bool {
			return strings.Contains(r.relay.Log(), "sent a malformed response") && strings.Contains(r.relay.Log(), "response to "+key.Name())
		})
		right.Store(true)
		r.arrived("order", i+1)
	}
	r.stop()
}
