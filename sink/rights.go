package sink

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/dedup"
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

// protected is what Status says of the protection. What cannot be read is known
// when a partition is written for the first time: there was nothing to read before. The mutex is held.
func (k *Kafka) protected() Protection {
	p := Protection{Fence: k.session.fenceOff, Tail: k.scanOff, NoCoordinator: k.session.noCoordinator, NoLeader: len(k.unavailable) > 0}
	if p.Tail == "" {
		for topic := range k.readACLs.unreadable {
			p.Tail = fmt.Sprintf("%d topics, such as %s: %s", len(k.readACLs.unreadable), topic, dedup.NoReadACL)
			break
		}
	}
	return p
}
