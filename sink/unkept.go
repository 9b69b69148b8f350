package sink

import (
	"slices"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// What a record takes in memory beside its bytes. An empty header has four bytes in a queue.
const (
	recordOverhead = 256
	headerOverhead = 64
)

// Cost is what a record takes in memory.
func (r *Record) Cost() int64 {
	return int64(bodySize(r)) + recordOverhead + int64(len(r.Headers))*headerOverhead
}

// clone copies a record that the caller will use again.
func (r *Record) clone() *Record {
	c := *r
	c.Key = slices.Clone(r.Key)
	if r.Value != nil {
		c.Value = append(codec.Allocate(len(r.Value))[:0], r.Value...)
	}
	c.Headers = slices.Clone(r.Headers)
	for i := range c.Headers {
		c.Headers[i].Value = slices.Clone(c.Headers[i].Value)
	}
	return &c
}

// unkept is a record on its way into quarantine. A whole queue may be set aside at once, and no limit can delay
// that. So a record whose headers would take more memory than its bytes waits in the form that it has in a queue.
type unkept struct {
	Quarantined
	body         []byte // not nil: the record has only its key, and this has the rest
	unpackedCost int64
}

func pack(q Quarantined) unkept {
	u, size := unkept{Quarantined: q, unpackedCost: q.Cost()}, bodySize(q.Record)
	if len(q.Headers)*headerOverhead > size {
		r := *q.Record
		u.Record, u.body = &r, appendBody(make([]byte, 0, size), &r)
		r.Key, r.Value, r.Headers = bodyKey(u.body), nil, nil
	}
	return u
}

// unpacked gives the records as they came.
func unpacked(list []unkept) []Quarantined {
	whole := make([]Quarantined, len(list))
	for i, u := range list {
		if whole[i] = u.Quarantined; u.body != nil {
			r := *u.Record
			r.setBody(u.body)
			whole[i].Record = &r
		}
	}
	return whole
}

// charged is what the record takes while it waits. The reason in words may be longer than the record: it names the topic several times.
func (u *unkept) charged() int64 {
	if u.body != nil {
		return int64(len(u.body)) + u.refusalBytes() + recordOverhead
	}
	return u.unpackedCost + u.refusalBytes()
}

// hugeCost is the cost of a huge record, and zero for others. While it waits to be kept, the others need not wait: see pool.charged.
func (u *unkept) hugeCost() int64 {
	if cost := u.charged(); cost > maxKept {
		return cost
	}
	return 0
}

func (u *unkept) refusalBytes() int64 {
	if u.Refusal == nil {
		return 0
	}
	return int64(len(u.Refusal.String()))
}
