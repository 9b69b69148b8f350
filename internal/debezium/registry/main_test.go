package registry

import (
	"net/http"
	"testing"
)

// TestMain hides the default transport's CloseIdleConnections, which every httptest.Server calls when it closes.
// That call can fail a parallel test's request if the response has no body.
func TestMain(m *testing.M) {
	http.DefaultTransport = struct{ http.RoundTripper }{http.DefaultTransport}
	m.Run()
}
