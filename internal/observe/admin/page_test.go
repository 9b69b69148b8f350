package admin

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"

	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/testkit/must"
)

type blankPage struct{}

func (blankPage) Record(Status)                                      {}
func (blankPage) Serve(http.ResponseWriter, *http.Request, []Status) {}

// TestPageHasTheRuleOfStatusJSON: on a listener that is open to the network, as in a pod.
func TestPageHasTheRuleOfStatusJSON(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("elsewhere a loopback client is always local")
	}
	const loopback, pod = "127.0.0.1", "192.0.2.7"
	for name, c := range map[string]struct {
		trust          bool
		from, to, host string
		want           int
	}{
		"port-forward":           {true, loopback, loopback, "localhost:9000", 200},
		"without the option":     {false, loopback, loopback, "localhost:9000", 403},
		"another pod":            {true, "192.0.2.1", pod, "localhost:9000", 403},
		"through a mesh's proxy": {true, "127.0.0.6", pod, "localhost:9000", 403},
		"a rebound name":         {true, loopback, loopback, "example.com:9000", 403},
	} {
		s, err := New(Options{Listen: ":0", Snapshot: full, Metrics: metrics.New(metrics.Options{Slot: "orders"}), Page: blankPage{}, TrustLoopback: c.trust})
		must.OK(t, err)
		for _, path := range []string{"/", "/status.json"} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.to), Port: 8642})
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil), httptest.NewRecorder()
			r.RemoteAddr, r.Host = c.from+":5000", c.host
			if s.http.Handler.ServeHTTP(w, r); w.Code != c.want {
				t.Errorf("%s: %s answers %d, want %d", name, path, w.Code, c.want)
			}
		}
		must.OK(t, s.Close())
	}
}
