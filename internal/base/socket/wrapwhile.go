package socket

import (
	"net"
	"syscall"
)

// whileConn is WrapWhile for a connection whose system calls are not made by this package.
type whileConn struct {
	net.Conn
	may func() bool
}

// Write implements net.Conn.
func (c *whileConn) Write(b []byte) (int, error) {
	if !c.may() {
		return 0, &net.OpError{Op: "write", Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: syscall.ECONNABORTED}
	}
	return c.Conn.Write(b)
}
