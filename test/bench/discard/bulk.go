package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	receiveBuffer = 64 << 10              // fills early in a pause
	bulkPause     = 25 * time.Millisecond // too short to fill the server's send buffer
)

// bulkConn pauses whenever it has caught up. The receive window then closes, so the server's kernel merges the
// walsender's messages into large segments instead of delivering each one at the walsender's expense.
type bulkConn struct {
	net.Conn
	raw      syscall.RawConn
	received int
}

func (c *bulkConn) Read(b []byte) (int, error) {
	if c.received > receiveBuffer && c.empty() { // no pauses during the login
		time.Sleep(bulkPause)
	}
	n, err := c.Conn.Read(b)
	c.received += n
	return n, err
}

// empty reports whether a read would block. It leaves errors to that read.
func (c *bulkConn) empty() bool {
	var err error
	_ = c.raw.Control(func(fd uintptr) { _, _, err = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK) })
	return errors.Is(err, syscall.EAGAIN)
}

// dialBulk fixes the size of the receive buffer, which the kernel would otherwise grow until it never fills.
func dialBulk(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		var refused error
		err := raw.Control(func(fd uintptr) {
			refused = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, receiveBuffer)
		})
		return errors.Join(err, refused)
	}}
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &bufferedConn{conn, bufio.NewReaderSize(&bulkConn{Conn: conn, raw: raw}, 1<<20)}, nil
}

// bufferedConn reads ahead below TLS, which would otherwise make a system call for each record.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c *bufferedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

func newBulkFrontend(r io.Reader, w io.Writer) *pgproto3.Frontend {
	return pgproto3.NewFrontend(bufio.NewReaderSize(r, 1<<20), w)
}
