package sink

import (
	"context"
	"maps"
	"time"

	"github.com/segmentio/kafka-go/protocol/metadata"
)

// MaxLookAhead is how many topics are looked up before there is a record for them.
// The cluster's answer grows with their number, and a start must not wait for it.
const MaxLookAhead = 100

// lookahead holds the topics to look up before a record needs them. The sink's mutex guards it.
type lookahead struct{ topics map[string]bool }

// LookAhead looks topics up before there is a record for them. So the first record does not
// wait for that. A topic that does not exist, or that we may not describe, is no problem until
// there is a record for it.
func (k *Kafka) LookAhead(topics []string) {
	k.mu.Lock()
	for _, name := range topics {
		if k.topics[name] == nil && len(k.lookahead.topics) < MaxLookAhead {
			k.lookahead.topics[name] = true
		}
	}
	k.mu.Unlock()
	k.askMetadata()
}

// topicsToLookUp returns the known topics and those that will soon have records.
func (a *lookahead) topicsToLookUp(known topicMap) []string {
	names := make([]string, 0, len(known)+len(a.topics))
	for name := range known {
		names = append(names, name)
	}
	for name := range a.topics {
		if known[name] == nil {
			names = append(names, name)
		}
	}
	return names
}

// addLookedUp adds a topic that was looked up before there was a record for it. The mutex is held.
func (k *Kafka) addLookedUp(m *metadata.ResponseTopic, brokers []metadata.ResponseBroker) (incomplete bool) {
	delete(k.lookahead.topics, m.Name)
	if m.ErrorCode != 0 {
		return false
	}
	t := &topic{name: m.Name}
	k.topics[t.name] = t
	return k.updateTopic(t, m.Partitions, brokers)
}

// unused says that nothing needs the topic: it was only looked up, or nothing was written
// to it since Recover.
func (t *topic) unused() bool {
	if t.waiting.count > 0 || len(t.missingPartitions) > 0 || t.hold != nil || t.repartitioning || len(t.lanes) == 0 {
		return false
	}
	for _, l := range t.lanes {
		if l.queue.count > 0 || l.state != idle || l.begun() || l.aside || l.doubt != nil {
			return false
		}
	}
	return true
}

// begin takes over the checkpoint's partitions, and has run register the new ones while Recover fences the
// predecessors. Their present ends are below anything that this relay will write, because nothing is sent
// without a producer id. The channel is closed after the attempt.
func (r *registrar) begin(recovery *Recovery) (tried <-chan struct{}) {
	r.mu.Lock()
	r.progress.register = recovery.Register
	r.progress.registered = make(map[Partition]int64, len(recovery.Offsets))
	maps.Copy(r.progress.registered, recovery.Offsets)
	maps.DeleteFunc(r.progress.registered, func(_ Partition, at int64) bool { return at == gone })
	r.mu.Unlock()
	done := make(chan struct{})
	select {
	case r.early <- done:
	default:
		close(done)
	}
	return done
}

// registerPatience is how long Recover waits until the partitions are registered. Without the
// wait, the relay would read the backlog meanwhile: it could not send it yet, and would take
// processor time from the registration. But when PostgreSQL does not answer, the partitions
// that are registered already must not wait.
const registerPatience = 250 * time.Millisecond

func awaitRegistered(ctx context.Context, tried <-chan struct{}) {
	timer := time.NewTimer(registerPatience)
	defer timer.Stop()
	select {
	case <-tried:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// run serves the requests of begin. The metadata loop registers later partitions, and those that fail here.
func (r *registrar) run(ctx context.Context, refreshMetadata func()) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case done := <-r.early:
			if r.registerNew(ctx) {
				refreshMetadata()
			}
			close(done)
		}
	}
}
