package admin

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

// serving runs a server whose port is open to all machines.
func serving(t *testing.T) (s *Server, port string) {
	t.Helper()
	return servingAt(t, ":0")
}

func servingAt(t *testing.T, listen string) (s *Server, port string) {
	t.Helper()
	s, err := New(Options{
		Listen: listen, Snapshot: func() health.Snapshot {
			return health.Snapshot{SlotName: "orders", State: health.Streaming, Ready: true}
		},
		Live: func() error { return nil }, Metrics: metrics.New(metrics.Options{Slot: "orders"}),
	})
	must.OK(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	_, port, err = net.SplitHostPort(s.Addr())
	must.OK(t, err)
	return s, port
}

func get(t *testing.T, url string, dial func(ctx context.Context, network, address string) (net.Conn, error)) int {
	t.Helper()
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	response, err := client.Get(url)
	if err != nil {
		t.Error(err)
		return 0
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, response.Body)
	return response.StatusCode
}

// TestOpenPort: where others can reach the port, an address proves nothing.
func TestOpenPort(t *testing.T) {
	t.Parallel()
	s, port := serving(t)
	if s.own == nil {
		t.Skip("this system has no sockets that only the machine has")
	}
	url := "http://127.0.0.1:" + port + "/status.json"
	if code := get(t, url, nil); code != http.StatusForbidden {
		t.Errorf("by an address of this machine: %d, want 403", code)
	}
	if code := get(t, url, DialOwn); code != http.StatusOK {
		t.Errorf("through the machine's own socket: %d, want 200", code)
	}
}

// TestOwnSocketTaken: a process that takes the socket first does not make the relay trust addresses.
func TestOwnSocketTaken(t *testing.T) {
	t.Parallel()
	free, err := net.Listen("tcp", ":0")
	must.OK(t, err)
	other, err := listenOwn(free.Addr())
	must.OK(t, err)
	must.OK(t, free.Close())
	if other == nil {
		t.Skip("this system has no sockets that only the machine has")
	}
	defer other.Close()
	_, port := servingAt(t, free.Addr().String())
	if code := get(t, "http://127.0.0.1:"+port+"/status.json", nil); code != http.StatusForbidden {
		t.Errorf("by an address of this machine: %d, want 403", code)
	}
}

// TestManyConnections: those that never ask keep no probe out, and end.
func TestManyConnections(t *testing.T) {
	t.Parallel()
	_, port := serving(t)
	var open []net.Conn
	defer func() {
		for _, conn := range open {
			_ = conn.Close()
		}
	}()
	for range 3 * mostConnections {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		must.OK(t, err)
		_, _ = io.WriteString(conn, "GET /metrics HTTP/1.1\r\nX: ")
		open = append(open, conn)
	}
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		if code := get(t, "http://127.0.0.1:"+port+path, nil); code != http.StatusOK {
			t.Errorf("%s: %d", path, code)
		}
	}
	_ = open[0].SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := open[0].Read(make([]byte, 1)); err == nil {
		t.Error("the oldest connection was answered")
	} else if ne, ok := err.(net.Error); ok && ne.Timeout() {
		t.Error("the oldest connection is still open")
	}
}

// TestEvictedConnectionStaysOut covers a connection with half a request, which net/http reports as active after it was closed.
func TestEvictedConnectionStaysOut(t *testing.T) {
	t.Parallel()
	var c connections
	var all []net.Conn
	for range mostConnections + 1 {
		conn, _ := net.Pipe()
		all = append(all, conn)
		c.state(conn, http.StateNew)
	}
	c.state(all[0], http.StateActive)
	if !slices.Equal(c.open, all[1:]) {
		t.Error("the evicted connection has displaced an open one")
	}
}

// TestAnswersCommandNoTerminal: what an answer quotes may come from an application that writes events.
func TestAnswersCommandNoTerminal(t *testing.T) {
	t.Parallel()
	const said = "topic \u009b31m \u202e \x1b[2J é"
	w := httptest.NewRecorder()
	answer(w, http.StatusOK, map[string]string{"detail": said})
	var got map[string]string
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got["detail"] != said {
		t.Errorf("%q, %v", got, err)
	}
	if strings.ContainsAny(w.Body.String(), "\u009b\u202e\x1b") {
		t.Errorf("%q", w.Body)
	}
}
