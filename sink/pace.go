package sink

import "time"

// pace is the least time between the beginnings of two requests to a broker,
// unless there is enough for a large one. Without it, a fast broker would get requests
// with a record or two in each. Each request takes processor time from the goroutine
// that makes the next records, so the requests would become smaller still. A record that
// comes after a pause is sent at once.
const pace = time.Millisecond

// rest is how long the next request with healthy lanes should wait; enough is how
// many bytes are worth one at any time.
func (b *broker) rest(now time.Time, enough int) time.Duration {
	left := pace - now.Sub(b.started)
	if left <= 0 {
		return 0
	}
	for _, l := range b.healthy {
		if enough -= l.queue.bytes; enough <= 0 {
			return 0
		}
	}
	return min(left, pace) // the clock may have been set back
}

const (
	// slowNetwork is the round-trip time from which a connection carries several requests at once.
	slowNetwork = 3 * time.Millisecond
	// maxConnections limits the connections that carry healthy lanes to one broker.
	maxConnections = 5
)

// delay is what an acknowledgement takes. Several requests on one connection hide the network's share. The
// broker handles them one after another, so only several connections hide its own.
type delay struct {
	network time.Duration
	service time.Duration // the broker's time for one request, including replication
}

func (d delay) roundTrip() time.Duration { return d.network + d.service }

// noteService updates the moving average. It rises slowly, because a single slow response says little.
func (d *delay) noteService(took time.Duration) {
	weight := time.Duration(8)
	if took < d.service {
		weight = 2
	}
	d.service += (max(took, 0) - d.service) / weight
}

// requestInterval spreads slightly fewer than limit requests over a round trip, but fewer than the
// broker can handle, so that a queue in its socket drains.
func (d delay) requestInterval(limit int) time.Duration {
	return max(d.roundTrip()*10/time.Duration(10*limit-3), d.service*5/4, pace)
}

// connectionInterval is how long lanes wait for a busy sender before they get another connection. It exceeds
// the requestInterval of a fast broker, so a slow network alone opens none.
func (d delay) connectionInterval() time.Duration {
	return d.roundTrip()/(maxConnections-1) + slowNetwork
}
