package sink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"github.com/walpost/walpost/internal/base/socket"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

// Security of the connections to the brokers.
type Security struct {
	TLS       *tls.Config // nil: plaintext
	Mechanism string      // PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER; empty: no SASL
	Username  string
	Password  string
	// Reread gives the password as it is now, empty when that is not known; nil: it never
	// changes.
	Reread func() string
	// RereadTLS is TLS with the certificates as they are now, nil when they cannot be read;
	// nil: they never change.
	RereadTLS func() *tls.Config
	// OAuth is needed for OAUTHBEARER, and nil for every other mechanism.
	OAuth *OAuth
}

// current is SASL with the password as it is at each connection.
func (s *Security) current() (sasl.Mechanism, error) {
	mechanism, err := s.SASL()
	if err != nil || mechanism == nil || s.Reread == nil {
		return mechanism, err
	}
	return rotating{mechanism, *s}, nil
}

// SASL is the mechanism in the client library's form, nil for none.
func (s *Security) SASL() (sasl.Mechanism, error) {
	switch s.Mechanism {
	case "":
		return nil, nil
	case "PLAIN":
		return plain.Mechanism{Username: s.Username, Password: s.Password}, nil
	case "SCRAM-SHA-256":
		return bounded(scram.Mechanism(scram.SHA256, s.Username, s.Password))
	case "SCRAM-SHA-512":
		return bounded(scram.Mechanism(scram.SHA512, s.Username, s.Password))
	case "OAUTHBEARER":
		if s.OAuth == nil || s.OAuth.Token == nil {
			return nil, errors.New("SASL mechanism OAUTHBEARER needs a source of tokens")
		}
		return oauthBearer{s.OAuth}, nil
	default:
		return nil, fmt.Errorf("SASL mechanism %q: want PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER", s.Mechanism)
	}
}

// mostIterations is how often a broker may have us hash the password. The library refuses fewer
// than 4096, but has no upper limit. A false broker could keep it busy for minutes.
const mostIterations = 10_000_000

type boundedSCRAM struct{ sasl.Mechanism }

type boundedState struct{ sasl.StateMachine }

func bounded(m sasl.Mechanism, err error) (sasl.Mechanism, error) { return boundedSCRAM{m}, err }

// Start implements sasl.Mechanism.
func (b boundedSCRAM) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	state, first, err := b.Mechanism.Start(ctx)
	return boundedState{state}, first, err
}

// Next implements sasl.StateMachine.
func (b boundedState) Next(ctx context.Context, challenge []byte) (bool, []byte, error) {
	for field := range strings.SplitSeq(string(challenge), ",") {
		text, found := strings.CutPrefix(field, "i=")
		if n, err := strconv.Atoi(text); found && (err != nil || n > mostIterations) {
			return false, nil, fmt.Errorf("the broker wants the password hashed %.20s times, and %d are the most: it is no Kafka", text, mostIterations)
		}
	}
	return b.StateMachine.Next(ctx, challenge)
}

// dialTimeout is for one address. The library tries several in one go.
const dialTimeout = 3 * time.Second

type dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// dialer wraps what it dials: a request is one small write and one small read. Each connection
// has the certificates as they are then, is of no use after a freeze, and gives the library no
// answer that would end the process.
func dialer(plain dial, security Security, sleeps *freezes) dial {
	if plain == nil {
		plain = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		before := sleeps.noteRunning()
		conn, err := plain(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		conn = socket.WrapWhile(conn, func() bool { return sleeps.noteRunning() == before })
		if security.TLS != nil {
			conn = withTLS(conn, security.certificates(addr))
		}
		return withOrigin(responsecheck.Wrap(conn, addr)), nil
	}
}

func (s *Security) certificates(addr string) *tls.Config {
	now := s.TLS
	if s.RereadTLS != nil {
		if read := s.RereadTLS(); read != nil {
			now = read
		}
	}
	if now.ServerName == "" {
		now = now.Clone()
		now.ServerName, _, _ = net.SplitHostPort(addr)
	}
	return now
}
