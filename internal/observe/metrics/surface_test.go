package metrics_test

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/surface"
)

// TestMetricsAreKept relies on TestNames, which checks that busy gives every metric a value.
func TestMetricsAreKept(t *testing.T) {
	t.Parallel()
	families, err := busy(metrics.Options{Slot: "orders"}).Registry().Gather()
	must.OK(t, err)
	var entries []string
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "walpost_") {
			continue
		}
		entries = append(entries, f.GetName()+" "+strings.ToLower(f.GetType().String()))
		for _, label := range f.Metric[0].Label {
			entries = append(entries, f.GetName()+" {"+label.GetName()+"}")
		}
	}
	surface.Keep(t, "testdata/surface.txt", entries, *update)
}
