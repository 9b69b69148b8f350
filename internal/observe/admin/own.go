package admin

import (
	"context"
	"net"
	"runtime"
)

// In some container networks, every client seems to come from 127.0.0.1. So its address proves
// nothing if other machines can reach the port. Linux has sockets that no network leads to
// (abstract Unix sockets): they have a name, no file, and belong to the machine, or to the pod.

// ownSocket is the socket of the listener on that port; empty: the system has none.
func ownSocket(port string) string {
	if runtime.GOOS != "linux" {
		return ""
	}
	return "@walpost-admin-" + port
}

// DialOwn connects to the admin listener on this machine with that port, in a way that only
// this machine has. Its arguments are those of a dialer.
func DialOwn(ctx context.Context, _, address string) (net.Conn, error) {
	var d net.Dialer
	if _, port, err := net.SplitHostPort(address); err == nil && ownSocket(port) != "" {
		if conn, err := d.DialContext(ctx, "unix", ownSocket(port)); err == nil {
			return conn, nil
		}
	}
	return d.DialContext(ctx, "tcp", address)
}

// listenOwn is nil where the system has no such socket: then the address of a client has to do.
func listenOwn(tcp net.Addr) (net.Listener, error) {
	_, port, err := net.SplitHostPort(tcp.String())
	if err != nil || ownSocket(port) == "" {
		return nil, err
	}
	return net.Listen("unix", ownSocket(port))
}
