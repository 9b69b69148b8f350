package admin

import (
	"net"
	"net/http"
	"testing"
)

type connFrom struct {
	net.Conn
	host   string
	closed bool
}

func (c *connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.host)} }
func (c *connFrom) Close() error         { c.closed = true; return nil }

// TestFloodEndsItsOwnConnections: a probe that waits for its answer stays, however many connections another host opens meanwhile.
func TestFloodEndsItsOwnConnections(t *testing.T) {
	t.Parallel()
	var c connections
	probe, first := &connFrom{host: "192.0.2.1"}, &connFrom{host: "192.0.2.2"}
	c.state(probe, http.StateNew)
	c.state(first, http.StateNew)
	for range 10 * mostConnections {
		c.state(&connFrom{host: first.host}, http.StateNew)
	}
	if probe.closed || !first.closed || len(c.open) != mostConnections {
		t.Errorf("the probe is closed: %t; the flood's first connection: %t; %d are open", probe.closed, first.closed, len(c.open))
	}
}
