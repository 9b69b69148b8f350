package hostile

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestCrowdedPort: thousands of clients of the admin port never finish their request. Probes and scrapes get their answers,
// and the events flow.
func TestCrowdedPort(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.start("--admin-topic-names=false")
	r.event("order", "a", 10)
	r.arrived("order", 1)
	begun := "GET /metrics HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 3000)
	for range 5000 {
		conn, err := net.Dial("tcp", r.relay.Admin())
		must.OK(t, err)
		defer conn.Close()
		_, _ = io.WriteString(conn, begun) // the relay may have closed it
	}
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		testkit.Await(t, "an answer of "+path, func() bool {
			code, body, err := r.relay.Get(t.Context(), path)
			if strings.Contains(string(body), r.name+".order") {
				t.Fatalf("%s names the topic:\n%s", path, body)
			}
			return err == nil && code == http.StatusOK
		})
	}
	for name, test := range map[string]struct{ request, want string }{
		"a large header":             {begun + strings.Repeat("x", 10_000) + "\r\n\r\n", "431"},
		"a browser, by another name": {"GET /status.json HTTP/1.1\r\nHost: rebound.example\r\n\r\n", "403"},
	} {
		conn, err := net.Dial("tcp", r.relay.Admin())
		must.OK(t, err)
		defer conn.Close()
		_, _ = io.WriteString(conn, test.request)
		answer := make([]byte, len("HTTP/1.1 200"))
		if _, err := io.ReadFull(conn, answer); err != nil || !strings.HasSuffix(string(answer), test.want) {
			t.Errorf("%s: %q, %v; want %s", name, answer, err, test.want)
		}
	}
	r.event("order", "a", 10)
	r.arrived("order", 2)
	r.stop()
}
