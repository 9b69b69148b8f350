package dedup

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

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
}

// NewReader returns a Reader for a command. It logs nothing, and waits for unavailable partitions until the context ends.
func NewReader(c *client.Client) *Reader {
	return &Reader{
		Client: c, Log: zap.NewNop(), Limits: new(DefaultLimits()),
		Serving: func() bool { return false }, OnAttempt: func(error) {}, OnRetry: func() {}, OnUnreadable: func(string) {},
	}
}

// Limits say how long delivery waits for a protection against duplicates. Tests shorten them.
type Limits struct {
	Total time.Duration // for all steps of a startup together
	Step  time.Duration // the minimum for each step, even if Total is spent
}

// DefaultLimits returns the values for production.
func DefaultLimits() Limits { return Limits{Total: 30 * time.Second, Step: 2 * time.Second} }
