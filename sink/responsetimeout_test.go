package sink

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestSlowAnswers: a broker that always needs longer than it is given gets more time.
func TestSlowAnswers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"), kfake.SleepOutOfOrder())
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		c.SleepControl(func() { <-time.After(300 * time.Millisecond) })
		return nil, nil, false
	})
	r := newRig(t, c, func(o *Options) { o.RequestTimeout = 100 * time.Millisecond }).start(t)
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

// TestTimeForANewConnection: each response comes in time, and those of a SASL handshake together do not.
func TestTimeForANewConnection(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, tt := range map[string]struct {
		responses []time.Duration
		want      time.Duration
	}{
		"the response was lost":               {[]time.Duration{s / 100}, 10 * s},
		"an open connection is slow, too":     {[]time.Duration{2 * s}, 20 * s},
		"each is a little slower than before": {[]time.Duration{11 * s, 12 * s, 13 * s}, 40 * s},
	} {
		timeout := newResponseTimeout(10 * s)
		timeout.noteTimeout()
		for _, took := range tt.responses {
			timeout.noteResponse(took)
		}
		if got := timeout.allowed(); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}
