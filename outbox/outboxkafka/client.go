package outboxkafka

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/segmentio/kafka-go"
)

const (
	// metadataInterval is the longest time between two metadata requests of a client that follows topics.
	metadataInterval = 2 * time.Second
	// lookupTimeout bounds a request that any broker can answer, including a new connection.
	lookupTimeout = 15 * time.Second
	// maxResends is how many closed connections a request passes over.
	maxResends = 4
)

// newClient returns a client of one listed broker, and the function that closes its connections.
// It serves a single lookup, because that broker may be cut off from the controller, and then answers with old metadata.
func (r *Runner) newClient() (*kafka.Client, func()) {
	return r.newClientAt(r.opt.Brokers, r.opt.Topics, metadataInterval)
}

// newClientAt returns a client with the dialer's settings, which asks a random one of the brokers for the topics' metadata.
// Its Metadata method answers from a cache of at most that age, and creates no topics.
func (r *Runner) newClientAt(brokers, topics []string, metadataAge time.Duration) (*kafka.Client, func()) {
	d := r.opt.Dialer
	dial := d.DialFunc
	if dial == nil {
		dial = (&net.Dialer{Timeout: d.Timeout, KeepAlive: d.KeepAlive, LocalAddr: d.LocalAddr, FallbackDelay: d.FallbackDelay}).DialContext
	}
	transport := &kafka.Transport{
		Dial: dial, DialTimeout: cmp.Or(d.Timeout, 10*time.Second), TLS: d.TLS, SASL: d.SASLMechanism,
		MetadataTTL: metadataAge, MetadataTopics: topics,
		ClientID: cmp.Or(d.ClientID, kafka.DefaultClientID), // Kafka 2.8 cannot store a member without one
	}
	return &kafka.Client{Addr: kafka.TCP(brokers...), Transport: resender{transport}}, transport.CloseIdleConnections
}

// resender repeats a request whose connection was closed. kafka-go does not reauthenticate, so a broker closes each
// connection at its first request after the login has expired. All of the runner's requests can be repeated.
type resender struct{ kafka.RoundTripper }

func (t resender) RoundTrip(ctx context.Context, to net.Addr, request kafka.Request) (kafka.Response, error) {
	for resends := 0; ; resends++ {
		response, err := t.RoundTripper.RoundTrip(ctx, to, request)
		if !isClosedByPeer(err) || resends == maxResends {
			return response, err
		}
	}
}

func isClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// send sends a request for which kafka.Client has no suitable method.
func send[Response kafka.Response](ctx context.Context, client *kafka.Client, timeout time.Duration, request kafka.Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	message, err := client.Transport.RoundTrip(ctx, client.Addr, request)
	response, _ := message.(Response) // nil after an error
	return response, err
}

// errorOfCode returns the error for a response's code, or nil for 0.
func errorOfCode(code int16) error {
	if code == 0 {
		return nil
	}
	return kafka.Error(code)
}
