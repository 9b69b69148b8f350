package sink

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
)

// TestI7ReleaseWaitsForASlowHugeRecord checks that a release gives up its turn only on a record that is stuck.
func TestI7ReleaseWaitsForASlowHugeRecord(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ takes, want time.Duration }{
		"slow":  {takes: 30 * time.Second, want: 30 * time.Second},
		"stuck": {takes: time.Hour, want: time.Minute},
	} {
		runVirtual(t, name, func(t *testing.T) {
			k := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil).Kafka
			k.buffer.pool.huge = 2 * maxKept
			settles := time.AfterFunc(tt.takes, func() {
				k.mu.Lock()
				defer k.mu.Unlock()
				k.buffer.pool.huge = 0
			})
			defer settles.Stop()
			began := time.Now()
			k.Reserve(t.Context())
			if got := time.Since(began).Round(time.Second); got != tt.want {
				t.Errorf("the release waited %v, want %v", got, tt.want)
			}
		})
	}
}
