package quarantinecmd

import (
	"context"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/outbox"
)

// warnOfVersionGaps warns that consumers will wait, unless none of the events to be discarded has a version.
func (r *Selected) warnOfVersionGaps(ctx context.Context, events int64) error {
	const maxChecked = 1000
	list, err := r.readSelected(ctx, maxChecked)
	if err != nil {
		return err
	}
	if events > maxChecked || slices.ContainsFunc(list, mayHaveVersion) {
		r.Warn("consumers that check versions will wait for a discarded version, and park the later events of its aggregate",
			problem.Do("call continue_at in each consumer's database; %q prints the statement", walpost.LocateForConsumer).
				Or("or keep the version with %q, which after a discard needs %q first", walpost.Replace, walpost.RetryEvent))
	}
	return nil
}

// mayHaveVersion reports whether an event has a version, or is a row whose headers are unknown.
func mayHaveVersion(q checkpoint.Quarantined) bool {
	m, _ := outbox.Parse(outbox.Record{Key: q.Key}, codec.HeaderPairs(q.Headers)) // only the id can be invalid
	return q.Row || m.Version > 0
}
