package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/metadata"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
)

// inspectTimeout bounds the connection to one broker, and each request after it. It has a minimum, because unlike a
// relay an inspection does not retry with more time.
func (c *Client) inspectTimeout() time.Duration { return max(c.opt.RequestTimeout, 5*time.Second) }

// Inspect serves "walpost check". It connects to every configured and advertised broker, then calls wanted and
// queries those topics and ACLs. With autoCreate it also reads auto.create.topics.enable. It changes nothing in the cluster.
func (c *Client) Inspect(ctx context.Context, wanted func() kafkafacts.Wanted, autoCreate bool) kafkafacts.Cluster {
	var cluster kafkafacts.Cluster
	cluster.ClientCertificate, cluster.CertificateErr = c.Certificate()
	c.AwaitToken(ctx)

	var all, connected []*inspected
	defer func() {
		for _, b := range all {
			b.transport.CloseIdleConnections()
		}
	}()
	visit := func(addrs []string) {
		var visits sync.WaitGroup
		for _, addr := range addrs {
			if !slices.ContainsFunc(all, func(b *inspected) bool { return b.Address == addr }) {
				b := &inspected{Broker: kafkafacts.Broker{Address: addr}, client: c, transport: c.conns.newLibraryTransport(2 * c.inspectTimeout())}
				all = append(all, b)
				visits.Go(func() { b.connect(ctx) })
			}
		}
		visits.Wait()
	}
	visit(c.opt.Brokers)
	var advertised []string
	for _, b := range all {
		advertised = append(advertised, Addresses(b.brokers)...)
	}
	slices.Sort(advertised)
	visit(advertised)

	for _, b := range all {
		b.Advertised = slices.Contains(advertised, b.Address)
		cluster.Brokers = append(cluster.Brokers, b.Broker)
		if b.Reached == kafkafacts.Connected {
			connected = append(connected, b)
		}
	}
	if len(connected) > 0 {
		if err := inspectCluster(ctx, connected, wanted(), autoCreate, &cluster); err != nil {
			cluster.Err = withHint(err)
		}
	}
	return cluster
}

// BrokerCertificates returns the certificate chains of all brokers that complete a TLS handshake.
func (c *Client) BrokerCertificates(ctx context.Context) ([]*x509.Certificate, error) {
	if c.opt.Security.TLS == nil {
		return nil, nil
	}
	cluster, err := c.Metadata(ctx, []string{})
	if err != nil {
		return nil, err
	}
	addrs := Addresses(cluster.Brokers)
	chains := make([][]*x509.Certificate, len(addrs))
	var visits sync.WaitGroup
	for i, addr := range addrs {
		visits.Go(func() {
			if b := (&inspected{Broker: kafkafacts.Broker{Address: addr}, client: c}); b.dial(ctx) == nil {
				chains[i] = b.Chain
			}
		})
	}
	visits.Wait()
	return slices.Concat(chains...), nil
}

// inspected is a broker with a connection of its own.
type inspected struct {
	kafkafacts.Broker
	client    *Client
	transport *kafka.Transport
	brokers   []metadata.ResponseBroker // those that it advertises
	noFence   string                    // see WhyNoFence
}

// connect goes through the stages one by one, so that a failure names its stage.
func (b *inspected) connect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, b.client.inspectTimeout())
	defer cancel()
	if err := b.dial(ctx); err != nil {
		b.Err = withHint(err)
		return
	}
	b.Reached = kafkafacts.Login
	var answer kafka.Response
	err := b.client.conns.retryLogin(ctx, loginAttempts, func() (err error) {
		b.transport.CloseIdleConnections() // which also forgets the last error
		answer, err = b.transport.RoundTrip(ctx, kafka.TCP(b.Address), &metadata.Request{TopicNames: []string{}})
		return err
	})
	if err != nil {
		if isTLS(err) { // TLS 1.3 refuses a client certificate only after the handshake
			b.Reached = kafkafacts.TLS
		}
		b.Err = withHint(err)
		return
	}
	response := answer.(*metadata.Response)
	b.Reached, b.ClusterID, b.brokers = kafkafacts.Connected, clusterID(response), response.Brokers
	b.noFence = WhyNoFence(b.client.opt.NoFence, response.ClusterID)
}

func (b *inspected) dial(ctx context.Context) error {
	host, _, err := net.SplitHostPort(b.Address)
	if err != nil {
		return err
	}
	if b.IPs, err = net.DefaultResolver.LookupHost(ctx, host); err != nil {
		return err
	}
	b.Reached = kafkafacts.TCP
	dial, security := b.client.opt.Dial, &b.client.opt.Security
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	conn, err := dial(ctx, "tcp", b.Address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	b.Reached, b.Remote = kafkafacts.TLS, conn.RemoteAddr().String()
	if security.TLS == nil {
		return nil
	}
	secure := tls.Client(conn, security.tlsConfig(b.Address))
	if err := secure.HandshakeContext(ctx); err != nil {
		return err
	}
	state := secure.ConnectionState()
	b.TLSVersion, b.Chain = tls.VersionName(state.Version), state.PeerCertificates
	if len(state.VerifiedChains) > 0 {
		b.Chain = state.VerifiedChains[0]
	}
	return nil
}

// ask sends a request to this very broker.
func (b *inspected) ask(ctx context.Context, request protocol.Message) (protocol.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, b.client.inspectTimeout())
	defer cancel()
	var answer kafka.Response
	err := b.client.conns.retryLogin(ctx, loginAttempts, func() (err error) {
		answer, err = b.transport.RoundTrip(ctx, kafka.TCP(b.Address), unrouted{request})
		return err
	})
	if err != nil {
		return nil, err
	}
	return answer.(unrouted).Message, nil
}

// unrouted hides a message's type from the client library, which would answer a request from its cache or look up a
// coordinator. That lookup makes a new cluster create its internal topics.
type unrouted struct{ protocol.Message }

// Required implements protocol.RawExchanger.
func (unrouted) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger.
func (r unrouted) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	answer, err := rw.(*protocol.Conn).RoundTrip(r.Message)
	return unrouted{answer}, err
}

// withHint gives err the text and the hint that a relay reports for the same failure.
func withHint(err error) error {
	if explained, ok := err.(*problem.Error); ok {
		return explained
	}
	return problem.New(ErrorText(err), Classify(err).Hint)
}
