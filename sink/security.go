package sink

import (
	"context"
	"crypto/tls"
	"crypto/x509"

	"github.com/segmentio/kafka-go/sasl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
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

// OAuth is the login of the SASL mechanism OAUTHBEARER.
type OAuth struct {
	// Token is called for each connection, so it should cache. Its error is shown to operators.
	// The error may have the methods Hint() string and Passing() bool; without the latter it counts as passing.
	Token func(context.Context) (string, error)
	// Refused is called when a broker refuses a token, and returns the hint for that error. It may be nil.
	Refused func() string
	// Extensions are sent with the token (RFC 7628).
	Extensions map[string]string
}

// TokenService is the Reason of a hold while no token can be obtained. Kafka is not at fault.
const TokenService = client.ReasonTokenService

// SASL is the mechanism in the client library's form, nil for none.
func (s *Security) SASL() (sasl.Mechanism, error) {
	security := s.forClient()
	return security.SASL()
}

func (s *Security) forClient() client.Security {
	return client.Security{
		TLS: s.TLS, Mechanism: s.Mechanism, Username: s.Username, Password: s.Password,
		Reread: s.Reread, RereadTLS: s.RereadTLS, OAuth: (*client.OAuth)(s.OAuth),
	}
}

// followCertificate makes the connections anew when the client certificate is another one than before, and gives the one that they have.
// A connection keeps the principal of its handshake for ever, and that one may have no rights. It also outlives its certificate.
// So a fault is told now, and not at the next restart of a broker. Connections that work are not ended for such a certificate.
func (k *Kafka) followCertificate(ctx context.Context, before *x509.Certificate) *x509.Certificate {
	now, wrong := k.client.Certificate()
	changed := now != nil && !now.Equal(before)
	if changed {
		wrong = k.client.TryCertificate(ctx)
	}
	k.mu.Lock()
	told := k.certificate != nil
	k.certificate = wrong
	k.mu.Unlock()
	if wrong != nil && !told {
		k.log.Warn("the client certificate is not valid", zap.Error(wrong), zap.Stringer("hint", client.Classify(wrong).Hint))
	}
	if wrong != nil || !changed {
		return before
	}
	k.log.Info("the client certificate has changed; reconnecting to Kafka", zap.Stringer("subject", now.Subject))
	k.client.CloseIdle()
	return now
}
