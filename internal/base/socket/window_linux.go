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
	// maxSegment lets the window hold many segments. With loopback's 64 kB, the sender would
	// often wait 200 ms for room for a whole one.
	maxSegment = 9000
	// nearRoundTrip is the longest round trip at which that window carries over 200 MB/s.
	nearRoundTrip = 300 * time.Microsecond

	// pauseBytes is what a pause should collect: many windows, but no more than fits the server's send buffer.
	pauseBytes = 512 << 10
	maxPause   = 25 * time.Millisecond
	// pacedBytes is how much is read at the server's own rate after a pause, before the reader catches up.
	pacedBytes = 4 * pauseBytes
	// smallRead is less than a full TCP segment.
	smallRead = 1 << 10
	// restAfterMiss is the time without pauses after one that collected too little.
	restAfterMiss = 250 * time.Millisecond
)

// LimitSegment prepares a TCP socket for LimitWindow, before it connects. It changes nothing on Ethernet.
func LimitSegment(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, maxSegment) // LimitWindow checks the result
}

// LimitWindow makes ReadInBulk keep the receive window small, for a server that sends many small
// messages. The window then closes during each pause, so the server's kernel merges the messages into
// full segments instead of sending each one at the server's expense.
//
// It does nothing for a distant server, which a small window would throttle, without LimitSegment on
// loopback, or before Linux 5.14.
func LimitWindow(c net.Conn) {
	p := pollerOf(c)
	if p == nil {
		return
	}
	_ = p.fd.Control(func(fd uintptr) { p.limited.Store(suitsSmallWindow(fd)) }) // the next Read reports a closed socket
}

// suitsSmallWindow reports whether the round trip is short, segments are small, and the kernel can unlock a buffer.
func suitsSmallWindow(fd uintptr) bool {
	if _, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK); err != nil {
		return false
	}
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && isNearWithSmallSegments(info)
}

func isNearWithSmallSegments(info *unix.TCPInfo) bool {
	roundTrip := time.Duration(info.Min_rtt) * time.Microsecond
	return roundTrip > 0 && roundTrip <= nearRoundTrip && info.Advmss <= maxSegment
}

// readPaced is a bulk read with a limited window. The buffer is locked only during the read, in which the
// kernel would enlarge it. Between reads, small segments need more memory than the advertised window allows
// for: a locked buffer would drop them, whereas an unlocked one grows just enough.
func (p *poller) readPaced(b []byte) error {
	if pause := p.pacer.nextPause(clock()); pause > 0 {
		_ = p.setLowWater(windowBytes) // only saves wake-ups; a higher mark would enlarge the buffer
		time.Sleep(pause)
	}
	if err := p.setLowWater(1); err != nil {
		return err
	}
	// The read reports a closed socket, and any other failure only costs speed.
	_ = p.fd.Control(lockBuffer)
	err := p.in.do(b)
	_ = p.fd.Control(unlockBuffer)
	return err
}

func lockBuffer(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, windowBytes)
}

func unlockBuffer(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK, 0)
}

// pacer decides when a bulk read with a limited window waits. In each cycle it pauses so that a queue builds
// up at the server, keeps that queue by reading at the server's rate, and then catches up, which measures the
// rate again. Only small reads show that it has caught up: a server with a queue sends full segments, and
// the socket is also empty while that queue waits for the window to open.
type pacer struct {
	smallReads int           // in a row
	pause      time.Duration // the last pause; zero after a rest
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
	queued := p.collected
	if queued > pacedBytes {
		queued -= pacedBytes
	}
	switch {
	case p.pause == 0:
		p.pause = maxPause
	case p.pause == maxPause && queued < pauseBytes/2:
		// Either the server has little to send, or the pause filled its send buffer and stopped it.
		p.pause, p.restUntil = 0, now+restAfterMiss
	default:
		cycle := min(now-p.pausedAt, time.Minute) // longer ones could overflow
		p.pause = min(cycle*pauseBytes/time.Duration(p.collected), maxPause)
	}
	p.smallReads, p.collected, p.pausedAt = 0, 0, now
	return p.pause
}

// keepQueue returns how long to wait so as to read no more than pauseBytes in the time of one pause.
func (p *pacer) keepQueue(now time.Duration) time.Duration {
	if p.collected > pacedBytes {
		return 0
	}
	due := p.pausedAt + p.pause + p.pause*time.Duration(p.collected)/pauseBytes
	if due-now < p.pause/4 { // not worth a wake-up
		return 0
	}
	return due - now
}
