package sink

import (
	"context"
	"errors"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
)

// looksBetween is how much more often a topic is asked for while its right is not known: after a restart, or after a look that failed.
const looksBetween = 20

// watchRights looks now and then whether the protections still have their rights. One that is taken
// away while we run changes nothing before the next start, and would be noticed only there.
func (k *Kafka) watchRights(ctx context.Context) error {
	certificate, _ := k.client.Certificate()
	for turn := 1; retry.Wait(ctx, retry.Jittered(k.timing.rights/looksBetween)) == nil; turn++ {
		all := turn%looksBetween == 0
		if all {
			certificate = k.followCertificate(ctx, certificate)
			k.session.checkFenceACL(ctx)
		}
		k.readACLs.reprobe(ctx, k.readACLs.sample(all))
	}
	return nil
}

// checkFenceACL checks whether the next relay will be allowed to take the transactional id. Without a fence,
// regainFence does that.
func (s *session) checkFenceACL(ctx context.Context) {
	s.mu.Lock()
	id := s.transactionalID
	s.mu.Unlock()
	if id == "" {
		return
	}
	err := s.coordinator.stillOurs(ctx, id, producer{id: -1, epoch: -1}) // asks without changing anything
	refused := errors.Is(err, kafka.TransactionalIDAuthorizationFailed)
	if err != nil && !refused {
		return // it does not tell
	}
	off := ""
	if refused {
		off = (&noFenceError{err: err, id: id}).Error()
	}
	s.mu.Lock()
	changed := s.transactionalID == id && s.fenceOff != off
	if changed {
		s.fenceOff = off
	}
	s.mu.Unlock()
	switch {
	case changed && refused:
		s.log.Warn("the next start has no fence against this instance", zap.String("transactional_id", id), zap.Error(err),
			zap.String("hint", "grant WRITE on the TransactionalId "+id+" to walpost's principal"))
	case changed:
		s.log.Info("the right to the transactional id is back", zap.String("transactional_id", id))
	}
}

// sample returns random topics in use, as many as fit one request. Unless all is set, it picks only unprobed ones.
func (p *readACLProbe) sample(all bool) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var names []string
	for name, t := range p.topics { // in random order
		if len(names) == client.TopicsPerRequest {
			break
		}
		if len(t.lanes) > 0 && t.hold == nil && !t.unused() && (all || !t.looked) {
			names = append(names, name)
		}
	}
	return names
}
