package sink

import (
	"fmt"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
)

// Release sends records out of quarantine, all of one topic. They are acked, or come
// into quarantine again. Its error says why none is sent now. Until it is noted what became of them, no
// offset after them is given to a successor, which would not find them.
func (k *Kafka) Release(list []*Record) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.quarantine.unreserve() // the pool counts the records now
	t := k.topics[list[0].Topic]
	if t == nil {
		t = k.newTopic(list[0].Topic)
		k.topics[t.name] = t
		k.askMetadata()
	}
	each := list
	if k.quarantine.heldTopic(t.name) {
		each = nil // the records of a partition that takes nothing are set aside for that, and the others flow
	}
	if err := t.refusal(k.contact.outage, each); err != nil {
		return err
	}
	k.quarantine.releasing, k.quarantine.writer.releaseTx = t.name, list[0].Tag.Tx
	refused := make(map[string]bool) // keys with a record whose partition does not exist; the later ones may be for another partition
	for _, r := range list {
		k.buffer.records++
		if refused[string(r.Key)] {
			k.buffer.pool.used += r.Cost()
			k.quarantine.writer.add(Quarantined{Record: r.clone(), Scope: Behind})
			continue
		}
		l := t.lane(r.Partition, r.Key)
		k.enqueue(&l.queue, l, r, bodySize(r))
		if l.noPartition && l.queue.count == 0 {
			refused[string(r.Key)] = true
		}
	}
	return nil
}

// Released ends what Release began. noted says that it is durable what became of the records. Else the next
// Recover has to find them.
func (k *Kafka) Released(noted bool) {
	k.mu.Lock()
	if k.quarantine.writer.releaseTx = 0; noted {
		k.quarantine.releasing = ""
	}
	k.mu.Unlock()
	signal(k.quarantine.writer.room)
}

// HoldBack makes new records of a group wait in memory, because the last ones that are
// in quarantine are about to be released. It is false while some are not kept yet.
func (k *Kafka) HoldBack(g Group) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	name := k.quarantine.name(g.Topic, g.Key, g.All)
	if k.quarantine.groups[name] == nil {
		k.quarantine.groups[name] = &release{}
	}
	return !k.quarantine.writer.flushGroup(g)
}

// Hold puts a group back whose release did not come to its end.
func (k *Kafka) Hold(g Group) {
	k.mu.Lock()
	defer k.mu.Unlock()
	scope := Behind
	if g.All {
		scope = Topic
	}
	k.quarantine.holdGroup(k.quarantine.name(g.Topic, g.Key, g.All), scope)
}

// Free lets a group go on: nothing of it is in quarantine any more. It is false when
// something was refused since HoldBack. Of a topic, some keys may have records there still: those stay held.
func (k *Kafka) Free(g Group, held ...Group) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	name := k.quarantine.name(g.Topic, g.Key, g.All)
	rel := k.quarantine.groups[name]
	if rel == nil {
		return false
	}
	delete(k.quarantine.groups, name)
	for _, h := range held {
		name := k.quarantine.name(h.Topic, h.Key, h.All)
		if _, known := k.quarantine.groups[name]; !known {
			k.quarantine.groups[name] = nil
		}
	}
	t := k.topics[g.Topic]
	k.quarantine.pruneInDoubt(t)
	var newer queue // what has waited for a place since then
	if t != nil && len(rel.waiting) > 0 && t.waiting.count > 0 {
		newer, t.waiting = t.waiting, queue{}
		k.buffer.queues--
	}
	for _, r := range rel.waiting {
		k.buffer.pool.used -= r.Cost()
		if k.quarantine.divert(r) {
			continue
		}
		q, l := k.queueFor(r)
		k.enqueue(q, l, r, bodySize(r))
	}
	if newer.count > 0 && t.waiting.count == 0 {
		k.buffer.queues++
	}
	for newer.count > 0 {
		c := newer.first()
		m, body := c.next()
		t.waiting.appendRaw(&k.buffer.pool, m, body)
		newer.free(&k.buffer.pool, c, 1, len(body))
	}
	k.buffer.wakeCaller()
	return true
}

// Settled says that nothing of a group waits to be kept.
func (k *Kafka) Settled(g Group) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t := k.topics[g.Topic]; t != nil && t.waiting.count > 0 && t.hold == nil && k.contact.outage == nil {
		return false // its partitions are not known yet
	}
	return !k.quarantine.writer.flushGroup(g)
}

// KnowsTopic says whether Release can tell what becomes of records for a topic: one that is new
// here is looked up first.
func (k *Kafka) KnowsTopic(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[name]
	return t != nil && (len(t.lanes) > 0 && !t.repartitioning || t.hold != nil) || k.contact.outage != nil
}

// TopicUsable says whether a topic that was set aside takes records again, at least in one partition, as far
// as the cluster tells.
func (k *Kafka) TopicUsable(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[name]
	if t == nil { // nothing has come for it since the start
		if k.probed < maxProbed {
			k.probed++
			k.topics[name] = k.newTopic(name)
		}
		k.askMetadata()
		return false
	}
	t.asked = time.Now()
	return t.hold == nil && slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.leader >= 0 })
}

// PartitionsBack reports, once each time, that blocked partitions of a topic have recovered, or that the
// partitions of a new topic are known.
func (k *Kafka) PartitionsBack(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[name]
	if t == nil {
		k.topics[name] = k.newTopic(name)
		k.askMetadata()
		return false
	}
	back := t.partitionsBack && t.hold == nil && len(t.lanes) > 0 && !t.repartitioning
	t.partitionsBack = t.partitionsBack && !back
	return back
}

// refusal returns why these records cannot be sent to the topic now, or nil. The mutex is held.
func (t *topic) refusal(outage *Hold, list []*Record) error {
	switch {
	case outage != nil:
		return outage.Err
	case t.hold != nil:
		return t.hold.Err
	case len(t.lanes) == 0 || t.repartitioning:
		return failure(t.name, -1, client.ClassifyCode(kafka.LeaderNotAvailable), "its partitions are not known yet")
	}
	for _, r := range list {
		l := t.lane(r.Partition, r.Key)
		if l.noPartition && l.hold == nil {
			continue // Release refuses this record alone: the older ones of its key must not wait for it
		}
		if err := l.refusal(); err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) refusal() error {
	switch {
	case l.noPartition:
		return failure(l.topic.name, l.partition, noSuchPartition, fmt.Sprintf("the topic has %d partitions", len(l.topic.lanes)))
	case l.hold != nil:
		return l.hold.Err
	case l.leader < 0:
		return failure(l.topic.name, l.partition, l.leaderless(), leaderMissing.String())
	}
	return nil
}
