package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"github.com/segmentio/kafka-go/sasl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/socket"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

// connections is the pool of connections to the cluster. A kafka-go transport keeps the bootstrap addresses
// and timeouts that it was created with, so the pool replaces its transport to change either.
type connections struct {
	clientID   string
	configured []string
	dial       dialFunc
	freezes    func() int
	mechanism  sasl.Mechanism
	oauth      *OAuth // nil unless the login uses a token

	warm    atomic.Pointer[warmResults]
	current atomic.Pointer[transport]
	cluster atomic.Pointer[string] // id of the accepted cluster; nil before the first contact
	// reported is the id as that cluster last sent it. Unlike cluster, it shows a Redpanda that is initializing.
	reported atomic.Pointer[string]

	mu         sync.Mutex    // guards the fields below, and is held while current is replaced
	advertised []string      // the brokers' addresses according to the latest metadata
	timeout    time.Duration // from which the current transport's timeouts derive
}

func (o Options) freezes() int {
	if o.Freezes == nil {
		return 0
	}
	return o.Freezes()
}

func newConnections(opt Options) (*connections, error) {
	mechanism, err := opt.Security.rereadingSASL()
	if err != nil {
		return nil, err
	}
	c := &connections{
		clientID: opt.ClientID, configured: opt.Brokers, dial: newDialer(opt), freezes: opt.freezes,
		mechanism: mechanism, oauth: opt.Security.OAuth, timeout: opt.RequestTimeout,
	}
	c.current.Store(newTransport(c.newLibraryTransport(c.timeout), c.configured))
	return c, nil
}

func (c *connections) newLibraryTransport(timeout time.Duration) *kafka.Transport {
	return &kafka.Transport{
		ClientID: c.clientID, Dial: c.dial, SASL: c.mechanism,
		DialTimeout:    max(timeout/2, min(5*time.Second, timeout)),
		MetadataTTL:    max(timeout/2, 5*time.Second),
		MetadataTopics: []string{}, // nil would mean all topics
	}
}

func (c *connections) roundTrip(ctx context.Context, request kafka.Request) (response kafka.Response, err error) {
	t := c.current.Load()
	if cluster := c.cluster.Load(); cluster != nil {
		request = guard(request, *cluster)
	}
	attempts := loginAttempts
	if _, cached := request.(*metadata.Request); cached { // kafka-go would repeat its last error
		attempts = 1
	}
	err = c.retryLogin(ctx, attempts, func() error {
		return limitRequest(ctx, func(call context.Context) (err error) {
			response, err = t.RoundTrip(call, t.addr, request)
			return err
		})
	})
	if c.current.Load() != t {
		t.CloseIdleConnections() // it was replaced during the request
	}
	if err != nil && !IsKafkaError(err) && (ClosedByBroker(err) || errors.As(err, new(net.Error))) {
		err = networkError{err}
	}
	return response, err
}

// replace switches to a new transport that bootstraps from addrs. The caller holds c.mu.
func (c *connections) replace(addrs []string) {
	c.current.Swap(newTransport(c.newLibraryTransport(c.timeout), addrs)).CloseIdleConnections()
}

// reconnect switches to new connections that bootstrap from addrs, and reports whether the addresses changed.
func (c *connections) reconnect(addrs []string) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed = !slices.Equal(c.current.Load().addrs, addrs)
	c.replace(addrs)
	return changed
}

// allAddresses returns the configured addresses, followed by the other advertised ones.
func (c *connections) allAddresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := slices.Clone(c.configured)
	for _, addr := range c.advertised {
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}

func (c *connections) forgetAdvertised(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advertised = slices.DeleteFunc(slices.Clone(c.advertised), func(a string) bool { return a == addr })
}

// SetAdvertised records the brokers' addresses from a metadata response. They serve as fallbacks for the configured ones.
func (c *Client) SetAdvertised(addrs []string) {
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	c.conns.advertised = addrs
}

// Advertised returns the addresses from SetAdvertised, without those that lead to another cluster.
// The caller must not modify the slice.
func (c *Client) Advertised() []string {
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	return c.conns.advertised
}

// Bootstrap returns the addresses at which the client currently requests metadata. The caller must not modify the slice.
func (c *Client) Bootstrap() []string { return c.conns.current.Load().addrs }

// FallBackToAdvertised adds the advertised addresses to the bootstrap addresses. Call it when metadata
// requests fail: the configured brokers may have been removed from the cluster.
func (c *Client) FallBackToAdvertised() {
	all, inUse := c.conns.allAddresses(), c.Bootstrap()
	if slices.ContainsFunc(all, func(addr string) bool { return !slices.Contains(inUse, addr) }) {
		c.conns.reconnect(all)
		c.opt.Log.Info("trying the cluster's last advertised broker addresses", zap.Strings("brokers", c.Advertised()))
	}
}

// SlowBrokersHint is the hint for brokers that respond late.
const SlowBrokersHint = "walpost extends the timeout for slow brokers automatically; raise kafka.request_timeout to avoid the retries"

// SetConnectTimeout sets how long a broker may take to respond while a connection is set up. A change
// replaces all connections, so the timeout is not raised while the current one suffices.
func (c *Client) SetConnectTimeout(timeout time.Duration) {
	p := c.conns
	p.mu.Lock()
	raise := timeout > p.timeout && !p.current.Load().suffices()
	if raise || timeout < p.timeout {
		p.timeout = timeout
		p.replace(p.current.Load().addrs)
	}
	p.mu.Unlock()
	if raise {
		c.opt.Log.Warn("broker request timed out; increasing the timeout", zap.Duration("timeout", timeout), zap.String("hint", SlowBrokersHint))
	}
}

// dialTimeout applies to each address. kafka-go's own timeout covers all addresses together.
const dialTimeout = 3 * time.Second

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// newDialer returns the dialer for all connections. Each connection is tuned for small requests, fails after
// a freeze, uses the certificates that are current when it is dialed, and checks every response before kafka-go decodes it.
func newDialer(opt Options) dialFunc {
	dial, freezes := opt.Dial, opt.freezes
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		before := freezes()
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		conn = socket.WrapWhile(conn, func() bool { return freezes() == before })
		if opt.Security.TLS != nil {
			conn = tlsClient(conn, opt.Security.tlsConfig(addr))
		}
		return withPeer(responsecheck.Wrap(conn, addr)), nil
	}
}
