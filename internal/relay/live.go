package relay

import (
	"fmt"
	"sync"
	"time"
)

// stalled is how long a loop may not turn before the process is not live. It is
// above what any of them waits for: the longest are the monitor's new connection
// (two minutes, whatever connect_timeout says), and the back-off after a refused password.
const stalled = 3 * time.Minute

// pulse remembers when the pump was last seen to move.
type pulse struct {
	mu    sync.Mutex
	turns uint64
	at    time.Time
}

// observe returns since when the calls have seen the same count. A call that excuses the pump returns now, and the
// time starts again at the next call.
func (p *pulse) observe(now time.Time, turns uint64, excused bool) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if excused {
		p.at = time.Time{}
		return now
	}
	if turns != p.turns || p.at.IsZero() {
		p.turns = turns
		p.at = now
	}
	return p.at
}

// Live is nil as long as the loops turn. It depends on neither PostgreSQL nor
// Kafka: a restart would not mend those. The pump may wait, for the server or
// for room in the sink, as long as it likes; it must not hang in between.
func (r *Relay) Live() error {
	now := r.now()
	pump := r.current().pump
	moved := r.pulse.observe(now, pump.turns.Load(), pump.wait.Load() != nil)

	r.status.mu.Lock()
	started := r.status.started
	r.status.mu.Unlock()
	for _, loop := range []struct {
		name string
		at   time.Time
	}{
		{"pump", moved},
		{"sink", later(r.sink.Status().Beat, started)},
		{"monitor", later(r.monitor.Latest().At, started)},
	} {
		if d := now.Sub(loop.at); d > stalled {
			return fmt.Errorf("the %s loop has made no progress for %s", loop.name, d.Round(time.Second))
		}
	}
	return nil
}
