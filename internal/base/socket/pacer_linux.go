package socket

import "time"

const (
	// pauseBytes is what a pause should collect: many windows, but no more than fits the server's send buffer.
	pauseBytes = 512 << 10
	// firstPause is the pause while the server's rate is unknown.
	firstPause = 25 * time.Millisecond
	// maxPause limits the delay that a slow server's messages get.
	maxPause = 100 * time.Millisecond
	// pacedBytes is how much is read at the server's own rate after a pause, before the reader catches up.
	pacedBytes = 4 * pauseBytes
	// smallRead is less than a full TCP segment.
	smallRead = 1 << 10
	// restFactor is the rest after a pause that collected too little, as a multiple of that pause.
	restFactor = 10
)

// pacer decides when a bulk read with a limited window waits. In each cycle it pauses so that a queue builds
// up at the server, keeps that queue by reading at the server's rate, and then catches up, which measures the
// rate again. Only small reads show that it has caught up: a server with a queue sends full segments, and
// the socket is also empty while that queue waits for the window to open.
//
// Each cycle costs the server a window of single messages. So a cycle has a fixed size in bytes, and its
// duration follows the server's rate. But a server with a small send buffer stops during a pause, and only
// seems slow. So the pace never falls below the rate of the last rest, which is a time without pauses.
type pacer struct {
	smallReads int           // in a row
	pause      time.Duration // the last pause; zero after a rest
	longest    time.Duration // the limit of pause, from the last rest; zero before the first pause
	pausedAt   time.Duration // by clock
	collected  int           // bytes since that pause
	restUntil  time.Duration // by clock
}

// received counts the bytes of one read.
func (p *pacer) received(n int) {
	p.collected += n
	if n < smallRead {
		p.smallReads++
	} else {
		p.smallReads = 0
	}
}

// nextPause returns how long to pause before the next read, or zero.
func (p *pacer) nextPause(now time.Duration) time.Duration {
	if p.smallReads < 2 || now < p.restUntil { // one small read can be the end of a full window
		return p.keepQueue(now)
	}
	cycle := min(now-p.pausedAt, time.Minute) // longer ones could overflow
	needed := cycle * pauseBytes / time.Duration(p.collected)
	switch {
	case p.longest == 0: // the time before a backlog says nothing about the server's rate
		p.pause, p.longest = firstPause, firstPause
	case p.pause == 0:
		p.longest = longestPause(needed)
		p.pause = p.longest
	case p.pause == p.longest && needed > p.longest:
		// Either the server has slowed down, or the pause filled its send buffer and stopped it.
		p.restUntil = now + restFactor*p.pause
		p.pause = 0
	default:
		p.pause = min(needed, 2*p.pause, p.longest) // one stall of the server must not set the pace
	}
	p.smallReads, p.collected, p.pausedAt = 0, 0, now
	return p.pause
}

// longestPause returns the limit of the pauses for a server that needs so long for pauseBytes without them.
func longestPause(needed time.Duration) time.Duration {
	if needed > 2*maxPause { // it was mostly idle, so its rate is unknown
		return firstPause
	}
	return min(max(needed, firstPause), maxPause)
}

// keepQueue returns how long to wait so as to read no more than pauseBytes in the time of one pause.
func (p *pacer) keepQueue(now time.Duration) time.Duration {
	if p.collected > pacedBytes {
		return 0
	}
	due := p.pausedAt + p.pause + p.pause*time.Duration(p.collected)/pauseBytes
	if due-now < p.pause/8 { // not worth a wake-up
		return 0
	}
	return due - now
}
