package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

// gone is the connection of a client that has left.
type gone struct{ http.ResponseWriter }

func (gone) Write([]byte) (int, error) { return 0, errors.New("broken pipe") }

// TestClientsDoNotFloodTheLog: clients decide how often an answer fails.
func TestClientsDoNotFloodTheLog(t *testing.T) {
	t.Parallel()
	core, logged := observer.New(zap.WarnLevel)
	s, err := New(Options{
		Listen: "127.0.0.1:0", Snapshot: func() health.Snapshot { return health.Snapshot{} },
		Live: func() error { return nil }, Metrics: metrics.New(metrics.Options{Slot: "orders"}), Log: zap.New(core),
	})
	must.OK(t, err)
	defer s.Close()
	for i := range 100 {
		s.http.Handler.ServeHTTP(gone{httptest.NewRecorder()}, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		s.http.ErrorLog.Printf("client %d has failed", i)
	}
	if n := logged.Len(); n == 0 || n > 10 {
		t.Errorf("%d lines", n)
	}
}
