package sim

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

// This file has the ways in which Kafka loses acknowledged records. The cluster's mutex is held.

// deleteTopic returns the events that the topic had.
func (c *cluster) deleteTopic(topic string) (ids []string) {
	for _, p := range c.topics[topic] {
		p.offline++ // for requests that wait for it
		p.deleted = true
		p.replicate()
	}
	delete(c.topics, topic)
	for id, list := range c.copies {
		if len(list) > 0 && list[0].topic == topic {
			ids = append(ids, id)
			c.copies[id] = nil
		}
	}
	c.log("cluster", "topic %s deleted with %d events", topic, len(ids))
	return ids
}

// replace lets another cluster answer at the same addresses. With mirror, another producer has copied the records there.
func (c *cluster) replace(mirror bool) (lost []string) {
	old := maps.Clone(c.topics)
	c.id = fmt.Sprintf("sim-%d", c.made)
	c.producers.ids = map[string]*owner{}
	c.log("cluster", "replaced by %s, mirrored=%v", c.id, mirror)
	for _, b := range c.brokers {
		for conn := range b.open {
			conn.cut(true)
		}
	}
	var batches []*batch
	for _, topic := range slices.Sorted(maps.Keys(old)) {
		for _, p := range old[topic] {
			batches = append(batches, slices.DeleteFunc(slices.Clone(p.log), func(b *batch) bool { return b.base >= p.hw })...)
		}
		lost = append(lost, c.deleteTopic(topic)...)
		c.grow(topic, len(old[topic]))
	}
	if !mirror {
		return lost
	}
	slices.SortFunc(batches, func(a, b *batch) int { return a.copies[0].order - b.copies[0].order })
	for _, b := range batches {
		c.mirror(b)
	}
	return slices.DeleteFunc(lost, c.has)
}

// mirror appends a batch of the old cluster as a producer without an id would.
func (c *cluster) mirror(old *batch) {
	p := c.find(old.copies[0].topic, old.copies[0].partition)
	b := &batch{n: old.n, pid: -1, raw: slices.Clone(old.raw), copies: cloneRows(old.copies)}
	for i := 43; i < 57; i++ { // producer id, epoch and sequence
		b.raw[i] = 0xff
	}
	binary.BigEndian.PutUint32(b.raw[17:], crc32.Checksum(b.raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	p.append(b)
	b.seal()
	for _, e := range b.copies {
		c.copies[e.id] = append(c.copies[e.id], e)
	}
}
