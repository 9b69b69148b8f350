package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

// Security configures TLS and SASL.
type Security struct {
	TLS       *tls.Config // nil for plaintext
	Mechanism string      // PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER; empty for no SASL
	Username  string
	Password  string
	// Reread is called for each connection and returns the current password, or "" to use Password. It may be nil.
	Reread func() string
	// RereadTLS is called for each connection and returns the current configuration, or nil to use TLS. It may be nil.
	RereadTLS func() *tls.Config
	// OAuth is required for OAUTHBEARER, and nil otherwise.
	OAuth *OAuth
}

// SASL returns the mechanism for kafka-go, or nil if none is configured.
func (s *Security) SASL() (sasl.Mechanism, error) {
	switch s.Mechanism {
	case "":
		return nil, nil
	case "PLAIN":
		return plain.Mechanism{Username: s.Username, Password: s.Password}, nil
	case "SCRAM-SHA-256":
		return s.scram(scram.SHA256)
	case "SCRAM-SHA-512":
		return s.scram(scram.SHA512)
	case "OAUTHBEARER":
		if s.OAuth == nil || s.OAuth.Token == nil {
			return nil, errors.New("SASL mechanism OAUTHBEARER needs a source of tokens")
		}
		return oauthBearer{s.OAuth}, nil
	default:
		return nil, fmt.Errorf("SASL mechanism %q: want PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER", s.Mechanism)
	}
}

// rereadingSASL is like SASL, but the mechanism rereads the password for each connection.
func (s *Security) rereadingSASL() (sasl.Mechanism, error) {
	mechanism, err := s.SASL()
	if err != nil || mechanism == nil || s.Reread == nil {
		return mechanism, err
	}
	return rereading{mechanism, *s}, nil
}

type rereading struct {
	sasl.Mechanism // supplies only the name
	security       Security
}

// Start implements sasl.Mechanism.
func (r rereading) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	current := r.security
	current.Password = cmp.Or(current.Reread(), current.Password)
	mechanism, err := current.SASL()
	if err != nil {
		return nil, nil, err
	}
	return mechanism.Start(ctx)
}

// maxIterations limits the SCRAM iteration count that a broker may demand. kafka-go has only a lower limit,
// so a rogue broker could keep the process hashing for minutes.
const maxIterations = 10_000_000

// limitedSCRAM and limitedExchange enforce maxIterations.
type (
	limitedSCRAM    struct{ sasl.Mechanism }
	limitedExchange struct{ sasl.StateMachine }
)

func (s *Security) scram(algorithm scram.Algorithm) (sasl.Mechanism, error) {
	mechanism, err := scram.Mechanism(algorithm, s.Username, s.Password)
	return limitedSCRAM{mechanism}, err
}

// Start implements sasl.Mechanism.
func (m limitedSCRAM) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	exchange, first, err := m.Mechanism.Start(ctx)
	return limitedExchange{exchange}, first, err
}

// Next implements sasl.StateMachine.
func (x limitedExchange) Next(ctx context.Context, challenge []byte) (bool, []byte, error) {
	for field := range strings.SplitSeq(string(challenge), ",") {
		text, found := strings.CutPrefix(field, "i=")
		if n, err := strconv.Atoi(text); found && (err != nil || n > maxIterations) {
			return false, nil, fmt.Errorf("the broker requests %.20s SCRAM iterations, but Kafka allows at most %d", text, maxIterations)
		}
	}
	return x.StateMachine.Next(ctx, challenge)
}

// tlsConfig returns the current TLS configuration for a connection to addr.
func (s *Security) tlsConfig(addr string) *tls.Config {
	config := s.TLS
	if s.RereadTLS != nil {
		config = cmp.Or(s.RereadTLS(), config)
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
	}
	return config
}
