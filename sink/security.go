package sink

import (
	"context"
	"crypto/x509"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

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
