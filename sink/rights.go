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
			k.lookFence(ctx)
		}
		k.readACLs.reprobe(ctx, k.readACLs.sample(all))
	}
	return nil
}

// lookFence asks whether our successor can have the transactional id. Without a fence regain asks.
func (k *Kafka) lookFence(ctx context.Context) {
	k.mu.Lock()
	id := k.transactional
	k.mu.Unlock()
	if id == "" {
		return
	}
	err := k.stillOurs(ctx, id, producer{id: -1, epoch: -1}) // asks without changing anything
	refused := errors.Is(err, kafka.TransactionalIDAuthorizationFailed)
	if err != nil && !refused {
		return // it does not tell
	}
	off := ""
	if refused {
		off = (&noFenceError{err: err, id: id}).Error()
	}
	k.mu.Lock()
	changed := k.transactional == id && k.protection.Fence != off
	if changed {
		k.protection.Fence = off
	}
	k.mu.Unlock()
	switch {
	case changed && refused:
		k.log.Warn("the next start has no fence against this instance", zap.String("transactional_id", id), zap.Error(err),
			zap.String("hint", "grant WRITE on the TransactionalId "+id+" to walpost's principal"))
	case changed:
		k.log.Info("the right to the transactional id is back", zap.String("transactional_id", id))
	}
}

// sample returns a random request's worth of the topics in use. Unless all is set, only unprobed ones count.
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
