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
