package socket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// windowBytes is the receive window that LimitWindow keeps. The kernel doubles it for its
	// own overhead, which gives Linux's initial buffer size.
	windowBytes = 64 << 10
	// nearRoundTrip is the longest round trip at which that window carries over 200 MB/s.
	nearRoundTrip = 300 * time.Microsecond

	// pauseBytes is what a pause should collect: many windows, but no more than fits the server's send buffer.
	pauseBytes = 512 << 10
	maxPause   = 25 * time.Millisecond
	// smallRead is less than a full TCP segment.
	smallRead = 1 << 10
	// restAfterMiss is the time without pauses after one that collected too little.
	restAfterMiss = 250 * time.Millisecond
)

// LimitWindow makes ReadInBulk keep the receive window small, for a server that sends many small
// messages. The window then closes during each pause, so the server's kernel merges the messages into
// full segments instead of sending each one at the server's expense.
//
// It does nothing for a distant server, which a small window would throttle, or before Linux 5.14.
func LimitWindow(c net.Conn) {
	p := pollerOf(c)
	if p == nil {
		return
	}
	p.in.mu.Lock()
	defer p.in.mu.Unlock()
	_ = p.fd.Control(func(fd uintptr) { // the next Read reports a closed socket
		if isNear(fd) && unlockBuffers(fd) == nil {
			p.pacer = &pacer{}
		}
	})
}

// isNear reports whether the kernel has measured a round trip of at most nearRoundTrip.
func isNear(fd uintptr) bool {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Min_rtt > 0 && time.Duration(info.Min_rtt)*time.Microsecond <= nearRoundTrip
}

// shrinkBuffer sets the receive buffer back to windowBytes, but does not fix it there. Small segments need
// more memory than the advertised window allows for. A fixed buffer would drop them, which can stop the
// sender for 200 ms; an unlocked one grows just enough. A failure only costs speed.
func shrinkBuffer(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, windowBytes)
	_ = unlockBuffers(fd)
}

// unlockBuffers lets the kernel resize the socket's buffers, which SO_RCVBUF forbids.
func unlockBuffers(fd uintptr) error {
	return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK, 0)
}

// pacer decides when a bulk read with a limited window pauses, and for how long. An empty socket
// is no reason to pause, since the server may have queued data that waits for the window to open.
// Small reads are one: a server with a queue sends full segments.
type pacer struct {
	smallReads  int           // in a row
	pause       time.Duration // the last pause; zero after a rest
	pausedAt    time.Duration // by clock
	collected   int           // bytes since that pause
	sinceShrink int           // bytes since the last shrinkBuffer
	restUntil   time.Duration // by clock
}

// received counts the bytes of one read.
func (p *pacer) received(n int) {
	p.collected += n
	p.sinceShrink += n
	if n < smallRead {
		p.smallReads++
	} else {
		p.smallReads = 0
	}
}

// nextPause returns how long to pause before the next read, or zero.
func (p *pacer) nextPause(now time.Duration) time.Duration {
	if p.smallReads < 2 || now < p.restUntil { // one small read can be the end of a full window
		return 0
	}
	switch {
	case p.pause == 0:
		p.pause = maxPause
	case p.pause == maxPause && p.collected < pauseBytes/2:
		// Either the server has little to send, or the pause filled its send buffer and stopped it.
		p.pause, p.restUntil = 0, now+restAfterMiss
	default:
		cycle := min(now-p.pausedAt, time.Minute) // longer ones could overflow
		p.pause = min(cycle*pauseBytes/time.Duration(p.collected), maxPause)
	}
	p.smallReads, p.collected, p.pausedAt = 0, 0, now
	return p.pause
}
