package quarantine

import (
	"cmp"
	"errors"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// reasonOf returns the short, stable reason for a row that makes no record.
func reasonOf(cause error) string {
	if errors.Is(cause, checkpoint.ErrRowMissing) {
		return checkpoint.RowMissing
	}
	if reject, ok := errors.AsType[*event.Reject](cause); ok && reject.TooLarge {
		return sink.RowTooLarge
	} else if ok && reject.Unfit {
		return stored.TableUnfit
	} else if ok && (reject.SchemaRefused || reject.Passing) { // only a retry stores an outage
		return health.SchemaRefused
	}
	return health.NotMappable
}

// failureOf returns an error with its hint, or with general advice. The code of a row's error is its reason.
func failureOf(code string, err error) *stored.Failure {
	if errors.Is(err, checkpoint.ErrRowMissing) {
		err = checkpoint.ErrRowMissing
	}
	f := sink.FailureOf(problem.WithHint(err, health.RemedyOf(err)))
	f.Code = cmp.Or(code, f.Code)
	return f
}

// retryIn is the delay before an automatic retry, for reasons that a change of the topic's settings can fix. Zero
// means no retry.
func retryIn(reason string, attempts int) time.Duration {
	switch reason {
	case sink.InvalidTimestamp, sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge, sink.TopicDenied, sink.UnsupportedCompression, sink.NoSuchPartition:
		return retry.Doubled(5*time.Minute, time.Hour, attempts-1)
	}
	return 0
}

// tooLarge reports whether a row is in quarantine for its size. Such a row is read only at an operator's request:
// if it exhausts the relay's memory, an automatic retry would kill every next relay too.
func tooLarge(entry *checkpoint.Quarantined) bool {
	return entry.Row && entry.Reason == sink.RowTooLarge
}

// afterExit returns a refusal with a note that a relay exited while it published the event.
func afterExit(f *stored.Failure) *stored.Failure {
	if f.Is(stored.RelayExited) {
		return f
	}
	const note = "a relay ended while it published this event, perhaps for want of memory. Before that: "
	return stored.FailureOf(stored.RelayExited, problem.New(note+f.Cause(), f.Remedy()))
}
