package sink

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/kafka/client"
)

// readACLProbe finds out whether the principal may read the topics that it writes. Without READ the next
// relay's deduplication scan fails, and nothing else would show that earlier. Its methods take the sink's mutex.
type readACLProbe struct {
	mu     *sync.Mutex // the sink's
	client *client.Client
	log    *zap.Logger
	topics topicMap
	group  *errgroup.Group // runs the requests; set by Run

	unreadable map[string]bool
}

// probe starts a background fetch at these offsets for the topics that were not probed yet.
func (p *readACLProbe) probe(ctx context.Context, ends map[Partition]int64) {
	probes, topics := make(map[int32]map[client.Partition]int64), make(map[int32][]*topic)
	p.mu.Lock()
	for at, end := range ends {
		t := p.topics[at.Topic]
		if t == nil || t.looked || int(at.Number) >= len(t.lanes) || t.lanes[at.Number].leader < 0 {
			continue
		}
		t.looked = true // ACLs apply to topics, so one partition is enough
		id := t.lanes[at.Number].leader
		if probes[id] == nil {
			probes[id] = make(map[client.Partition]int64)
		}
		probes[id][at] = end
		topics[id] = append(topics[id], t)
	}
	p.mu.Unlock()
	for id, ends := range probes {
		p.group.Go(func() error {
			p.probeBroker(ctx, id, ends, topics[id])
			return nil
		})
	}
}

// probeBroker sends one request and records its result.
func (p *readACLProbe) probeBroker(ctx context.Context, broker int32, ends map[client.Partition]int64, topics []*topic) {
	readable, err := p.client.ProbeReadACL(ctx, broker, ends)
	if err != nil {
		p.log.Debug("cannot check READ ACLs", zap.Error(err))
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, t := range topics {
			t.looked = false // watchRights probes it again
		}
		return
	}
	for topic, allowed := range readable {
		if allowed {
			p.onAllowed(topic)
		} else {
			p.onDenied(topic)
		}
	}
}

func (p *readACLProbe) onDenied(topic string) {
	p.mu.Lock()
	first := len(p.unreadable) == 0
	p.unreadable[topic] = true
	p.mu.Unlock()
	if first {
		p.log.Warn("missing READ ACL on a topic: a crash duplicates in-flight events",
			zap.String("topic", topic), zap.Error(kafka.TopicAuthorizationFailed), zap.String("hint", "grant READ on the topics to walpost's principal"))
	}
}

func (p *readACLProbe) onAllowed(topic string) {
	p.mu.Lock()
	last := p.unreadable[topic] && len(p.unreadable) == 1
	delete(p.unreadable, topic)
	p.mu.Unlock()
	if last {
		p.log.Info("READ ACLs restored on all topics")
	}
}

// reprobeDenied checks whether the missing ACLs have been granted.
func (p *readACLProbe) reprobeDenied(ctx context.Context) {
	p.mu.Lock()
	names := slices.Collect(maps.Keys(p.unreadable))
	p.mu.Unlock()
	p.reprobe(ctx, names)
}

// reprobe probes topics again, at most as many as fit one request.
func (p *readACLProbe) reprobe(ctx context.Context, names []string) {
	p.mu.Lock()
	var partitions []Partition
	for _, name := range names {
		if t := p.topics[name]; t != nil && len(partitions) < client.TopicsPerRequest {
			t.looked = false
			partitions = append(partitions, Partition{Topic: name, Number: 0})
		}
	}
	p.mu.Unlock()
	if len(partitions) == 0 {
		return
	}
	if ends, _, err := endOffsets(ctx, p.client, partitions); err == nil {
		p.probe(ctx, ends)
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
