package sink

import (
	"slices"
	"sync"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// ReplacedHeader marks an event that an operator has changed in quarantine. It has the SHA-256 of the value before, in hex.
const ReplacedHeader = "walpost-replaced"

// mostReplaced is how many bytes of such records a start keeps.
const mostReplaced = 16 << 20

// Replaced is a record that a predecessor has published in place of an event.
type Replaced struct {
	*Record
	EventID []byte
	Was     [][]byte // the values of its ReplacedHeader: one for each change
}

// replacedRecords collects the replaced events that a deduplication scan finds.
type replacedRecords struct {
	mu    sync.Mutex
	list  []Replaced
	bytes int64
}

// collect keeps a copy of a record that has a ReplacedHeader.
func (c *replacedRecords) collect(p client.Partition, fetched *codec.Record) {
	if !slices.ContainsFunc(fetched.Headers, func(h codec.Header) bool { return h.Name == ReplacedHeader }) {
		return
	}
	r := Record{Topic: p.Topic, Partition: p.Number, Key: fetched.Key, Value: fetched.Value, Headers: fetched.Headers, Time: fetched.Time}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes+r.Cost() > mostReplaced {
		return
	}
	found := Replaced{Record: r.clone()}
	found.EventID = EventID(found.Headers)
	for _, h := range found.Headers {
		if h.Name == ReplacedHeader {
			found.Was = append(found.Was, h.Value)
		}
	}
	c.list, c.bytes = append(c.list, found), c.bytes+r.Cost()
}

// TakeReplaced gives the replaced events that Recover has found, once. Only records of our own producers count.
func (k *Kafka) TakeReplaced() []Replaced {
	k.mu.Lock()
	defer k.mu.Unlock()
	list := k.replay.replaced
	k.replay.replaced = nil
	return list
}
