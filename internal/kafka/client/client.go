package client

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
)

// Options configure a Client. The zero value of a field selects its default.
type Options struct {
	Brokers  []string // host:port, required
	ClientID string
	Security Security
	// RequestTimeout is the initial limit for one request; see ResponseTimeout. Default 10 s.
	RequestTimeout time.Duration
	Timing         *Timing // default DefaultTiming
	Log            *zap.Logger
	// NoFence is set for kafka.fence: false; see WhyNoFence.
	NoFence bool
	// Dial replaces the TCP dialer, for tests.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Freezes returns how often the process has been frozen. A connection fails once the number changes.
	Freezes func() int
	// OnCluster is called when the client accepts a cluster, before any request depends on it: at first contact,
	// and again if another cluster replaces that one. It must not send requests.
	OnCluster func(id string)
}

// Client is a connection pool for one Kafka cluster. It is safe for concurrent use.
type Client struct {
	// API sends the requests that kafka-go implements and this package does not wrap.
	API *kafka.Client
	// Timeout is for all requests but Produce, which has one for each broker.
	Timeout *ResponseTimeout
	Timing  *Timing

	opt      Options
	conns    *connections
	identity identity
}

// New validates the options. It does not connect.
func New(opt Options) (*Client, error) {
	if len(opt.Brokers) == 0 {
		return nil, errors.New("at least one broker is required")
	}
	opt.RequestTimeout = cmp.Or(opt.RequestTimeout, DefaultRequestTimeout)
	if opt.Timing == nil {
		opt.Timing = new(DefaultTiming())
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	conns, err := newConnections(opt)
	if err != nil {
		return nil, err
	}
	return &Client{
		API:     &kafka.Client{Addr: kafka.TCP(opt.Brokers...), Transport: uncached{conns}},
		Timeout: NewResponseTimeout(opt.RequestTimeout),
		Timing:  opt.Timing,
		opt:     opt,
		conns:   conns,
	}, nil
}

// DefaultRequestTimeout is the default of Options.RequestTimeout.
const DefaultRequestTimeout = 10 * time.Second

// CloseIdle closes the connections; those in use close when their request ends. The client stays usable,
// and its next request connects again.
func (c *Client) CloseIdle() { c.conns.current.Load().CloseIdleConnections() }

// Timing holds the retry intervals and limits. Tests shorten them.
type Timing struct {
	RetryMin, RetryMax         time.Duration // backoff after a Passing error
	PermanentMin, PermanentMax time.Duration // backoff after a Permanent or Unknown error
	Poison                     time.Duration // wait after a Poison error
	Stall                      time.Duration // how long Retry tolerates Passing errors
	Foreign                    time.Duration // how long another cluster must answer before it is accepted
}

// DefaultTiming returns the values for production.
func DefaultTiming() Timing {
	return Timing{
		RetryMin: 50 * time.Millisecond, RetryMax: 5 * time.Second,
		PermanentMin: 5 * time.Second, PermanentMax: 60 * time.Second,
		Poison: 30 * time.Second, Stall: 30 * time.Second, Foreign: 30 * time.Second,
	}
}

// Backoff returns the wait after a number of consecutive failures. It grows exponentially, with jitter.
func (t *Timing) Backoff(c Class, failures int) time.Duration {
	from, to := t.PermanentMin, t.PermanentMax
	switch c {
	case Passing:
		from, to = t.RetryMin, t.RetryMax
	case Poison:
		return t.Poison
	}
	return retry.Jittered(retry.Doubled(from, to, failures-1))
}

// QuietFailures is how many consecutive Passing errors are not worth reporting. Brokers close connections
// that are idle or whose login has expired, and the next request on each of them fails.
const QuietFailures = 3

// Retry repeats read, which may make several requests, while it fails with a Passing error. It returns
// read's last error, or a *StalledError after Timing.Stall. It waits for a quota without limit, because
// reading still makes progress.
func (c *Client) Retry(ctx context.Context, read func(context.Context) error) error {
	var failingSince time.Time
	for attempt := 1; ; attempt++ {
		err := c.Timeout.AskSeveral(ctx, read)
		if errors.Is(err, kafka.TopicAuthorizationFailed) {
			return problem.WithHint(err, "grant READ on the topic to the principal, or log in as one that has it (kafka.sasl)")
		}
		if err == nil || errors.Is(err, ErrNoTopic) || Classify(err).Class != Passing {
			return err
		}
		switch _, throttled := errors.AsType[*QuotaError](err); {
		case throttled:
			failingSince = time.Time{}
		case failingSince.IsZero():
			failingSince = time.Now()
		case time.Since(failingSince) > c.Timing.Stall:
			return &StalledError{err}
		}
		if retry.Wait(ctx, max(QuotaWait(err), c.Timing.Backoff(Passing, attempt))) != nil {
			return err
		}
	}
}
