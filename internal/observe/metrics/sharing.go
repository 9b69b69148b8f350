package metrics

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/walpost/walpost/internal/base/singleflight"
)

type gathered struct {
	families []*dto.MetricFamily
	err      error
}

// shared gives all who ask within a second the same answer, so that many scrapes cost what one
// does, and none keeps another out. What hangs does so once.
func shared(source prometheus.Gatherer) prometheus.GathererFunc {
	answer := &singleflight.Query[gathered]{Timeout: 5 * time.Second, MaxAge: time.Second}
	answer.Ask = func() gathered {
		families, err := source.Gather()
		return gathered{families, err}
	}
	return func() ([]*dto.MetricFamily, error) {
		g, ok := answer.Get(context.Background())
		if !ok {
			g.err = errors.New("the relay did not report its status in time")
		}
		return g.families, g.err
	}
}
