package probecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// queryListener requests /livez or /readyz from the admin listener, and returns nil if the relay passes.
func queryListener(ctx context.Context, listen, path string) error {
	const hint = "check that the relay is running, and pass its address with --admin-listen"
	if _, port, _ := net.SplitHostPort(listen); strings.Trim(port, "0") == "" {
		return problem.New("admin.listen has port 0, so the relay's port is unknown", "set a fixed port, or off")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	if err != nil {
		return err
	}
	// This transport uses no proxy and follows no redirect. The dialer takes a wildcard address as this machine.
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", listen)
	}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return problem.WithHint(fmt.Errorf("no relay responds at %s: %w", listen, err), hint)
	}
	defer func() { _ = response.Body.Close() }()
	var body struct {
		Live, Ready    bool
		Reason, Detail string
	}
	switch err := json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&body); {
	case err == nil && response.StatusCode == http.StatusOK && (body.Live || body.Ready):
		return nil
	case err == nil && response.StatusCode == http.StatusServiceUnavailable && body.Reason != "":
		if body.Detail != "" {
			body.Reason += ": " + body.Detail
		}
		return problem.New("the relay fails "+path+": "+body.Reason, problem.Do("run %q", walpost.Status))
	}
	return problem.New(fmt.Sprintf("the response from %s (HTTP %d) is not a relay's", listen, response.StatusCode), hint)
}
