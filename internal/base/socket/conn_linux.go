package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// Wrap returns the connection with the cheaper calls.
func Wrap(c net.Conn) net.Conn { return wrap(c, nil) }

// WrapWhile is Wrap for a connection that writes only while may says so. That is asked
// right before each system call, and quick.
func WrapWhile(c net.Conn, may func() bool) net.Conn {
	if wrapped := wrap(c, may); wrapped != c {
		return wrapped
	}
	return &whileConn{c, may}
}

func wrap(c net.Conn, may func() bool) net.Conn {
	var raw syscall.RawConn
	var err error
	tcp := false
	switch c := c.(type) {
	case *net.TCPConn:
		raw, err = c.SyscallConn()
		tcp = true
	case *net.UnixConn:
		raw, err = c.SyscallConn()
	default: // TLS, or a test's
		return c
	}
	if err != nil {
		return c
	}
	w := &conn{Conn: c}
	w.in = direction{raw: raw.Read, call: syscall.SYS_READ}
	w.out = direction{raw: raw.Write, call: syscall.SYS_WRITE, may: may}
	w.in.try, w.out.try = w.in.once, w.out.once // made once: each call would allocate them
	if tcp {
		w.poller = newPoller(&w.in, raw)
	}
	return w
}

type conn struct {
	net.Conn
	in, out direction
	poller  *poller // of in; nil where there is nothing to gain
	ahead   []byte  // the unread part of buffer; in.mu guards both
	buffer  []byte
}

// direction is the reading or the writing half. The buffer of a call is in it because a closure for
// each call would be garbage.
type direction struct {
	raw  func(func(fd uintptr) bool) error // waits for the socket until its argument is content
	call uintptr
	try  func(fd uintptr) bool
	may  func() bool // nil: always

	mu    sync.Mutex // the connection's methods may be called from several goroutines
	buf   []byte
	n     int
	errno syscall.Errno
}

// once makes the system call; false asks to be called again when the socket is
// ready.
func (s *direction) once(fd uintptr) bool {
	if s.may != nil && !s.may() {
		s.errno = syscall.ECONNABORTED
		return true
	}
	for {
		n, _, errno := syscall.RawSyscall(s.call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(s.buf))), uintptr(len(s.buf)))
		switch errno {
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return false
		}
		s.n, s.errno = int(n), errno
		return true
	}
}

// do waits until the call was made, and leaves its result in n and errno.
func (s *direction) do(b []byte) error { return s.with(b, s.try) }

func (s *direction) with(b []byte, try func(fd uintptr) bool) error {
	s.buf, s.n, s.errno = b, 0, 0
	err := s.raw(try)
	s.buf = nil
	if s.errno != 0 {
		s.n = 0
	}
	return err
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	if len(c.ahead) == 0 {
		if c.poller == nil || !c.poller.bulk.Load() || len(b) >= windowBytes {
			return c.readSocket(b)
		}
		// crypto/tls offers room for little more than one record, which would cost a system call for each.
		if c.buffer == nil {
			c.buffer = make([]byte, 2*windowBytes)
		}
		n, err := c.readSocket(c.buffer)
		if err != nil {
			return 0, err
		}
		c.ahead = c.buffer[:n]
	}
	n := copy(b, c.ahead)
	c.ahead = c.ahead[n:]
	return n, nil
}

// readSocket polls or waits until the socket has data. The caller holds in.mu.
func (c *conn) readSocket(b []byte) (int, error) {
	done, err := c.poller.read(b)
	if !done && err == nil {
		err = c.in.do(b)
	}
	if err != nil {
		return 0, c.failed("read", err)
	}
	n, errno := c.in.n, c.in.errno
	c.poller.received(n, len(b))
	switch {
	case errno != 0:
		return 0, c.failed("read", os.NewSyscallError("read", errno))
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	written := 0
	for written < len(b) {
		err := c.out.do(b[written:])
		switch {
		case err != nil:
			return written, c.failed("write", err)
		case c.out.errno != 0:
			return written, c.failed("write", os.NewSyscallError("write", c.out.errno))
		case c.out.n == 0:
			return written, io.ErrUnexpectedEOF // as package net has it
		}
		written += c.out.n
	}
	return written, nil
}

// failed gives an error the form that package net gives it.
func (c *conn) failed(op string, err error) error {
	if raw, ok := errors.AsType[*net.OpError](err); ok {
		err = raw.Err
	}
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}
