package admin

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
)

// mostConnections is what probes, some scrapers and people need. Each takes memory, and a
// client that reaches the port can open any number of them.
const mostConnections = 64

// connections ends one when there are too many. It takes the host that has the most, and of those the one on which
// nothing has happened for longest. So a flood ends its own connections, and not a probe from another host.
type connections struct {
	mu   sync.Mutex
	open []net.Conn
}

// state is the hook of http.Server.
func (c *connections) state(conn net.Conn, s http.ConnState) {
	var oldest net.Conn
	c.mu.Lock()
	evicted := s != http.StateNew && !slices.Contains(c.open, conn) // if it came back, it would evict the next one
	c.open = slices.DeleteFunc(c.open, func(other net.Conn) bool { return other == conn })
	if !evicted && s != http.StateClosed && s != http.StateHijacked {
		c.open = append(c.open, conn)
	}
	if len(c.open) > mostConnections {
		i := oldestOfBusiestHost(c.open)
		oldest = c.open[i]
		c.open = slices.Delete(c.open, i, i+1)
	}
	c.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close()
	}
}

func oldestOfBusiestHost(open []net.Conn) int {
	counts, most := make(map[netip.Addr]int), 0
	for _, conn := range open {
		host := peerOf(conn)
		counts[host]++
		most = max(most, counts[host])
	}
	return slices.IndexFunc(open, func(conn net.Conn) bool { return counts[peerOf(conn)] == most })
}

// peerOf is the zero address for the Unix socket.
func peerOf(conn net.Conn) netip.Addr {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr()
	}
	return netip.Addr{}
}
