//go:build !linux

package socket

import "net"

// Wrap returns the connection as it is.
func Wrap(c net.Conn) net.Conn { return c }

// WrapWhile returns a connection that writes only while may says so.
func WrapWhile(c net.Conn, may func() bool) net.Conn { return &whileConn{c, may} }

// ReadInBulk does nothing here.
func ReadInBulk(net.Conn, bool) {}

// LimitWindow does nothing here.
func LimitWindow(net.Conn) {}
