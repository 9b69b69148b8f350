package socket

import (
	"bytes"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/walpost/walpost/internal/testkit/must"
)

func pairWithSmallSegments(t *testing.T) (dialled, accepted net.Conn) {
	t.Helper()
	return pairFrom(t, "tcp", net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error { return raw.Control(LimitSegment) }})
}

func TestLargeSegmentsKeepTheirWindow(t *testing.T) {
	t.Parallel()
	a, _ := pair(t, "tcp")
	c := Wrap(a)
	if LimitWindow(c); pollerOf(c).limited.Load() {
		t.Error("the window is limited on loopback without LimitSegment")
	}
}

func TestDistantServersKeepTheirWindow(t *testing.T) {
	t.Parallel()
	for micros, want := range map[uint32]bool{0: false, 5: true, 300: true, 301: false, 2000: false, math.MaxUint32: false} {
		if got := isNearWithSmallSegments(&unix.TCPInfo{Min_rtt: micros, Advmss: 1448}); got != want {
			t.Errorf("round trip of %d µs: near is %t, want %t", micros, got, want)
		}
	}
}

func TestBulkReadPausesAfterSmallReads(t *testing.T) {
	t.Parallel()
	a, peer := pairWithSmallSegments(t)
	c := Wrap(a)
	pollerOf(c).limited.Store(true)
	ReadInBulk(c, true)
	began := time.Now()
	for range 3 {
		_, err := peer.Write([]byte("x"))
		must.OK(t, err)
		_, err = c.Read(make([]byte, 1))
		must.OK(t, err)
	}
	if took := time.Since(began); took < firstPause { // a slow machine cannot fail this
		t.Errorf("three small reads took %v, want a pause of %v", took, firstPause)
	}
}

func TestBacklogForgetsThePaceOfTheLastOne(t *testing.T) {
	t.Parallel()
	a, peer := pairWithSmallSegments(t)
	c := Wrap(a)
	p := pollerOf(c)
	p.limited.Store(true)
	p.pacer = pacer{pause: maxPause, longest: maxPause}
	for _, bulk := range []bool{false, true, true, true} {
		ReadInBulk(c, bulk)
		_, err := peer.Write([]byte("x"))
		must.OK(t, err)
		_, err = c.Read(make([]byte, 1))
		must.OK(t, err)
	}
	if p.pacer.longest != firstPause {
		t.Errorf("pauses last up to %v, want %v", p.pacer.longest, firstPause)
	}
}

// After a slow write, pgconn leaves a Read waiting in the background.
func TestLimitWindowDoesNotWaitForARead(t *testing.T) {
	t.Parallel()
	a, peer := pairWithSmallSegments(t)
	c := Wrap(a)
	must.OK(t, c.SetReadDeadline(time.Now().Add(10*time.Second)))
	read := make(chan error, 1)
	go func() {
		_, err := c.Read(make([]byte, 1))
		read <- err
	}()
	for in := &c.(*conn).in.mu; in.TryLock(); runtime.Gosched() { // until Read has it
		in.Unlock()
	}
	LimitWindow(c)
	ReadInBulk(c, true)
	_, err := peer.Write([]byte("x"))
	must.OK(t, err)
	must.OK(t, <-read)
}

// TestBulkReadsKeepTheData switches ReadInBulk on and off while data has been read ahead.
func TestBulkReadsKeepTheData(t *testing.T) {
	t.Parallel()
	for _, limited := range []bool{false, true} {
		a, peer := pairWithSmallSegments(t)
		c := Wrap(a)
		if limited {
			LimitWindow(c)
		}
		source := rand.NewChaCha8([32]byte{1})
		want := make([]byte, 2<<20)
		_, _ = source.Read(want)
		wrote := make(chan error, 1)
		go func() {
			_, err := io.CopyBuffer(struct{ io.Writer }{peer}, io.LimitReader(bytes.NewReader(want), int64(len(want))), make([]byte, 200))
			wrote <- err
		}()
		must.OK(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
		got, random := make([]byte, len(want)), rand.New(source)
		for rest := got; len(rest) > 0; {
			ReadInBulk(c, random.IntN(4) > 0)
			n, err := c.Read(rest[:min(len(rest), 1<<random.IntN(18))])
			must.OK(t, err)
			rest = rest[n:]
		}
		must.OK(t, <-wrote)
		if !bytes.Equal(got, want) {
			t.Errorf("limited window %t: the data has changed", limited)
		}
	}
}

func TestWindowIsLimitedOnlyInBulk(t *testing.T) {
	t.Parallel()
	a, peer := pairWithSmallSegments(t)
	c := Wrap(a)
	p := pollerOf(c)
	option := func(name int) (value int) {
		var err error
		must.OK(t, p.fd.Control(func(fd uintptr) { value, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, name) }))
		if errors.Is(err, unix.ENOPROTOOPT) {
			t.Skipf("this kernel lacks socket option %d", name)
		}
		must.OK(t, err)
		return value
	}
	exchange := func(size int) { // the request lets the kernel measure a round trip
		for _, way := range [][2]io.ReadWriter{{c, peer}, {peer, c}} {
			_, err := way[0].Write(make([]byte, size))
			must.OK(t, err)
			_, err = io.ReadFull(way[1], make([]byte, size))
			must.OK(t, err)
		}
	}
	option(unix.SO_BUF_LOCK)
	for range 10 {
		exchange(1)
	}
	LimitWindow(c)
	must.OK(t, p.setLowWater(bulkBytes)) // enlarges the buffer
	for range 20 {
		exchange(windowBytes / 8)
	}
	if size := option(unix.SO_RCVBUF); size <= 2*windowBytes {
		t.Fatalf("the buffer has %d bytes before ReadInBulk, want more than %d", size, 2*windowBytes)
	}
	ReadInBulk(c, true)
	exchange(1)
	if size, locks := option(unix.SO_RCVBUF), option(unix.SO_BUF_LOCK); size != 2*windowBytes || locks != 0 {
		t.Errorf("the buffer has %d bytes and the locks %d, want %d and none", size, locks, 2*windowBytes)
	}
}
