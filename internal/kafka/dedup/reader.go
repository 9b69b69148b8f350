package dedup

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// Partition identifies a partition.
type Partition = client.Partition

// Reader reads a cluster's partitions through a client. It is safe for concurrent use.
type Reader struct {
	*client.Client
	Log    *zap.Logger
	Limits *Limits

	// A running producer sets these callbacks. They are called from several goroutines.

	// Serving reports whether the cluster responds to other requests. A Budget is only spent while it does.
	Serving func() bool
	// OnAttempt receives the result of a request that delivery waits for: the error before a retry, or nil.
	OnAttempt func(error)
	// OnRetry is called before every retry, because the cause may be stale metadata.
	OnRetry func()
	// OnUnreadable receives a topic that exists, and for which the principal has no READ ACL.
	OnUnreadable func(topic string)

	startupSpent atomic.Int64 // a time.Duration; see StartupBudget

	mu        sync.Mutex
	lastError client.LastError
}

// NewReader returns a Reader for a command. It logs nothing, and waits for unavailable partitions until the context ends.
func NewReader(c *client.Client) *Reader {
	r := &Reader{
		Client: c, Log: zap.NewNop(), Limits: new(DefaultLimits()),
		Serving: func() bool { return false }, OnRetry: func() {}, OnUnreadable: func(string) {},
	}
	r.OnAttempt = r.noteAttempt
	return r
}

func (r *Reader) noteAttempt(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.lastError = client.LastError{}
		return
	}
	r.lastError.Note(r.WithWaitHint(client.Classify(err), err), err)
}

// Explain returns the failure that the reader was retrying when its context ended with err, or else err.
// It needs the OnAttempt that NewReader sets.
func (r *Reader) Explain(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && r.lastError.Err != nil {
		return r.lastError.Err
	}
	return err
}

// WithWaitHint adapts the hint for a failure that the fence or a survey waits out only for a limited time.
func (r *Reader) WithWaitHint(v client.Verdict, err error) client.Verdict {
	switch {
	case errors.Is(err, errEndsEarly):
		v.Hint = problem.Do("no action is needed: a partition has lost records or its new leader is lagging. " +
			"walpost continues in a few seconds and reports a gap if records were lost")
	case errors.Is(err, kafka.UnknownTopicOrPartition): // no event waits for that topic
		v.Hint = problem.Do("no action is needed: a previously used topic was deleted or a broker has just started. walpost continues in a few seconds")
	case errors.Is(err, kafka.LeaderNotAvailable):
		v.Hint = v.Hint.Prefix("walpost resumes publishing to the other partitions within %s. For this partition, ", r.Limits.Total)
	}
	return v
}

// Limits say how long delivery waits for a protection against duplicates. Tests shorten them.
type Limits struct {
	Total time.Duration // for all steps of a startup together
	Step  time.Duration // the minimum for each step, even if Total is spent
}

// DefaultLimits returns the values for production.
func DefaultLimits() Limits { return Limits{Total: 30 * time.Second, Step: 2 * time.Second} }
