package sink

import "slices"

// ReplacedHeader marks an event that an operator has changed in quarantine. It has the SHA-256 of the value before, in hex.
const ReplacedHeader = "walpost-replaced"

// mostReplaced is how many bytes of such records a start keeps.
const mostReplaced = 16 << 20

// Replaced is a record that an older relay has published in place of an event.
type Replaced struct {
	*Record
	EventID []byte
	Was     [][]byte // the values of its ReplacedHeader: one for each change
}

// replacedRecords are those in the tails.
type replacedRecords struct {
	list  []Replaced
	bytes int64
}

// noteReplaced keeps a copy of a record that has a ReplacedHeader.
func (t *tail) noteReplaced(r *Record) {
	if !slices.ContainsFunc(r.Headers, func(h Header) bool { return h.Name == ReplacedHeader }) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.replaced.bytes+r.Cost() > mostReplaced {
		return
	}
	found := Replaced{Record: r.clone()}
	found.EventID = EventID(found.Headers)
	for _, h := range found.Headers {
		if h.Name == ReplacedHeader {
			found.Was = append(found.Was, h.Value)
		}
	}
	t.replaced.list, t.replaced.bytes = append(t.replaced.list, found), t.replaced.bytes+r.Cost()
}

// TakeReplaced gives the replaced events that Recover has found, once. Only records of our own producers count.
func (k *Kafka) TakeReplaced() []Replaced {
	k.mu.Lock()
	defer k.mu.Unlock()
	list := k.replay.replaced
	k.replay.replaced = nil
	return list
}
