package socket

import (
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	pollInterval = time.Millisecond
	// The average time between two pieces decides whether Read polls the socket or waits
	// for it. The two limits differ, so that it does not change all the time.
	pollBelow = 7 * pollInterval / 4
	waitAbove = 5 * pollInterval / 2
	minGap    = pollInterval / 2  // pieces with less between them count as one: they are of one transaction
	maxGap    = 16 * pollInterval // a longer time counts as this
	maxPolls  = 3                 // without data; then Read waits
	wakeBytes = 32 << 10          // so much data wakes the process while it polls

	bulkInterval = 10 * time.Millisecond // between two polls of ReadInBulk
	bulkBytes    = 1 << 20               // its wakeBytes
)

// poller reads a socket once in a pollInterval, instead of waiting for data, while data comes
// often and in small pieces. One Read at a time uses it.
//
// It is not enough to read less often: the kernel wakes the process for each piece that
// arrives, even if no Read waits for it. So SO_RCVLOWAT is raised while Read polls, and set back
// to 1 before Read waits. Since Linux 2.6.28, poll and epoll report no smaller amount of data
// than that. They always report errors and the end of a stream. See socket(7).
//
// Polling costs more than waiting when little data comes. To change between the two also costs
// something.
type poller struct {
	in     *direction
	fd     syscall.RawConn
	poll   func(fd uintptr) bool
	found  bool // by poll
	raised bool // SO_RCVLOWAT is above 1
	off    bool // SO_RCVLOWAT cannot be raised here
	size   int  // for set
	err    error
	set    func(fd uintptr)

	last  time.Duration // by clock: when a piece came
	gap   time.Duration // between pieces, on average over the last eight or so
	polls bool          // pieces come often enough
	more  bool          // data is probably there already

	bulk    atomic.Bool // see ReadInBulk
	limited atomic.Bool // LimitWindow has taken effect
	pacer   pacer
}

func newPoller(in *direction, fd syscall.RawConn) *poller {
	p := &poller{in: in, fd: fd, last: clock() - maxGap, gap: maxGap}
	p.poll = func(fd uintptr) bool {
		p.found = in.once(fd)
		return true
	}
	p.set = func(fd uintptr) {
		p.err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, p.size)
	}
	return p
}

var started = time.Now()

func clock() time.Duration { return time.Since(started) }

// read polls the socket. It reports false when the caller has to wait for data
// instead.
func (p *poller) read(b []byte) (done bool, err error) {
	if p == nil {
		return false, nil
	}
	if p.bulk.Load() && !p.off {
		if p.limited.Load() {
			return true, p.readPaced(b)
		}
		if err := p.in.with(b, p.poll); err != nil || p.found {
			return true, err
		}
		return p.pollFor(b, bulkBytes, bulkInterval)
	}
	p.pacer = pacer{} // the next backlog is measured from its own start
	if p.off || !p.polls || p.more || !together.Load() || clock()-p.last > waitAbove {
		return false, p.setLowWater(1)
	}
	return p.pollFor(b, wakeBytes, pollInterval)
}

// pollFor polls a few times, and lets less than so many bytes wake nothing meanwhile.
func (p *poller) pollFor(b []byte, bytes int, interval time.Duration) (done bool, err error) {
	if err := p.setLowWater(bytes); err != nil {
		p.off = true // the socket may also be closed: the caller will see that
		return false, nil
	}
	for range maxPolls {
		time.Sleep(interval - clock()%interval)
		if err := p.in.with(b, p.poll); err != nil || p.found {
			return true, err
		}
	}
	return false, p.setLowWater(1)
}

// received notes how many bytes a Read got, and how many it had room for.
func (p *poller) received(n, room int) {
	if p == nil || n == 0 {
		return
	}
	if p.limited.Load() {
		p.pacer.received(n)
	}
	p.more = n >= wakeBytes || n == room
	now := clock()
	gap := now - p.last
	if gap < minGap {
		return
	}
	p.last = now
	p.gap += (min(gap, maxGap) - p.gap) / 8
	switch {
	case p.gap < pollBelow:
		p.polls = true
	case p.gap > waitAbove:
		p.polls = false
	}
}

// setLowWater sets how many bytes have to arrive before the kernel wakes the process.
func (p *poller) setLowWater(size int) error {
	if p.raised == (size > 1) {
		return nil
	}
	p.size = size
	if err := p.fd.Control(p.set); err != nil {
		return err
	}
	if p.err == nil {
		p.raised = size > 1
	}
	return p.err
}

// ReadInBulk sets whether a long answer or a backlog is arriving on a connection, which may be inside TLS. To wake
// the process for each of its pieces costs more than to read the piece. Meanwhile a Read may be up to 100 ms late.
func ReadInBulk(c net.Conn, on bool) {
	if p := pollerOf(c); p != nil {
		p.bulk.Store(on)
	}
}

// pollerOf returns the poller of a connection, which may be inside TLS, or nil if it has none.
func pollerOf(c net.Conn) *poller {
	if tls, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = tls.NetConn()
	}
	if c, ok := c.(*conn); ok {
		return c.poller
	}
	return nil
}
