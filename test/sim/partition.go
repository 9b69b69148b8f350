package sim

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's error codes that the cluster answers on its own account.
const (
	codeOutOfRange     = 1
	codeUnknownTopic   = 3
	codeNotLeader      = 6
	codeTimedOut       = 7
	codeTooLarge       = 10
	codeNotEnough      = 19
	codeTopicDenied    = 29
	codeExists         = 36
	codeSequence       = 45
	codeDuplicate      = 46
	codeEpoch          = 47
	codeTxnDenied      = 53
	codeProducerFenced = 90
)

// batch is what was appended by one request.
type batch struct {
	base   int64
	n      int32
	pid    int64
	epoch  int16
	seq    int32
	raw    []byte
	copies []*copyOf // of events, in order
	at     int64     // milliseconds
}

func (b *batch) maxTime() int64 { return int64(binary.BigEndian.Uint64(b.raw[35:])) }

// copyOf is an event as it lies in a partition.
type copyOf struct {
	id, key, value string
	topic          string
	partition      int32
	offset         int64
	millis         int64 // its timestamp
	order          int   // of appending, over the whole cluster
	by             string
	writtenIn
}

// writer is what a partition knows of a producer.
type writer struct {
	epoch  int16
	recent []*batch // the last five of that epoch
}

// partition is a replicated log. What is above hw is on its leader alone: no
// consumer sees it, and a leader that moves may lose it.
type partition struct {
	topic   string
	number  int32
	leader  int32
	log     []*batch
	end, hw int64
	writers map[int64]*writer
	stalled int  // faults that keep followers from fetching
	short   int  // faults that keep the in-sync replicas below the minimum
	offline int  // faults that leave it without a leader
	deleted bool // with its topic
	changed chan struct{}
}

func newPartition(topic string, number, leader int32) *partition {
	return &partition{topic: topic, number: number, leader: leader, writers: map[int64]*writer{}, changed: make(chan struct{})}
}

func (p *partition) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// admit applies the rules of idempotence that were measured at a real broker: a
// repeat of one of the last five batches is recognised, a gap is refused, and a
// producer without state may begin anywhere.
func (p *partition) admit(b *batch) (repeat *batch, code int16) {
	w := p.writers[b.pid]
	switch {
	case b.pid < 0 || w == nil:
		return nil, 0
	case b.epoch < w.epoch:
		return nil, codeEpoch
	case b.epoch > w.epoch:
		if b.seq != 0 {
			return nil, codeSequence
		}
		return nil, 0
	}
	for _, old := range w.recent {
		if old.seq == b.seq && old.n == b.n {
			return old, 0
		}
	}
	if last := w.recent[len(w.recent)-1]; b.seq != (last.seq+last.n)&math.MaxInt32 {
		return nil, codeSequence
	}
	return nil, 0
}

func (p *partition) append(b *batch) {
	b.base = p.end
	p.end += int64(b.n)
	p.log = append(p.log, b)
	p.note(b)
	p.replicate()
}

func (p *partition) note(b *batch) {
	if b.pid < 0 {
		return
	}
	w := p.writers[b.pid]
	if w == nil || b.epoch > w.epoch {
		w = &writer{epoch: b.epoch}
		p.writers[b.pid] = w
	}
	if w.recent = append(w.recent, b); len(w.recent) > 5 {
		w.recent = w.recent[1:]
	}
}

// reloadProducers keeps only each producer's last batch, as the snapshot does from which a restarted broker
// loads its state. The retry of an earlier batch is then out of order.
func (p *partition) reloadProducers() {
	for _, w := range p.writers {
		w.recent = w.recent[max(len(w.recent)-1, 0):]
	}
}

// replicate moves the high watermark to the end, unless followers are stalled.
func (p *partition) replicate() {
	if (p.stalled == 0 || p.deleted) && p.hw < p.end {
		p.hw = p.end
	}
	p.notify()
}

func (p *partition) has(b *batch) bool {
	for i := len(p.log) - 1; i >= 0; i-- {
		if p.log[i] == b {
			return true
		}
	}
	return false
}

// truncate drops what was never replicated, as a new leader without it does.
func (p *partition) truncate() {
	for len(p.log) > 0 && p.log[len(p.log)-1].base >= p.hw {
		p.log = p.log[:len(p.log)-1]
	}
	p.end = p.hw
	p.writers = map[int64]*writer{}
	for _, b := range p.log {
		p.note(b)
	}
	p.notify()
}

// compact drops the batches in which no record is the newest of its key, as the
// cleaner does on a topic with cleanup.policy=compact.
func (p *partition) compact() {
	newest := map[string]*copyOf{}
	for _, b := range p.log {
		for _, c := range b.copies {
			newest[c.key] = c
		}
	}
	p.log = slices.DeleteFunc(p.log, func(b *batch) bool {
		return b.base+int64(b.n) <= p.hw && !slices.ContainsFunc(b.copies, func(c *copyOf) bool { return newest[c.key] == c })
	})
}

// from returns the batches at or above offset, below the high watermark.
func (p *partition) from(offset int64) []byte {
	var out []byte
	for _, b := range p.log {
		if b.base+int64(b.n) > offset && b.base < p.hw && len(out) < 1<<20 {
			out = append(out, b.raw...)
		}
	}
	return out
}

// offsetAt is the offset of the first batch with a record as new as that many milliseconds; -1: there is none.
func (p *partition) offsetAt(millis int64) int64 {
	for _, b := range p.log {
		if b.base < p.hw && b.maxTime() >= millis {
			return b.base
		}
	}
	return -1
}

var errMalformed = errors.New("malformed batch")

// parseBatch reads what a produce request carries for a partition.
func parseBatch(topic string, partition int32, raw []byte) (*batch, error) {
	var rb kmsg.RecordBatch
	if err := rb.ReadFrom(raw); err != nil {
		return nil, err
	}
	b := &batch{n: rb.NumRecords, pid: rb.ProducerID, epoch: rb.ProducerEpoch, seq: rb.FirstSequence, raw: append([]byte(nil), raw...)}
	rest := rb.Records
	for range rb.NumRecords {
		length, w := binary.Varint(rest)
		if w <= 0 || length < 0 || w+int(length) > len(rest) {
			return nil, errMalformed
		}
		var r kmsg.Record
		if err := r.ReadFrom(rest[:w+int(length)]); err != nil {
			return nil, err
		}
		rest = rest[w+int(length):]
		c := &copyOf{key: string(r.Key), value: string(r.Value), topic: topic, partition: partition, millis: rb.FirstTimestamp + r.TimestampDelta64}
		for _, h := range r.Headers {
			if h.Key == "id" {
				c.id = string(h.Value)
			}
		}
		b.copies = append(b.copies, c)
	}
	if len(rest) != 0 || rb.NumRecords < 1 {
		return nil, errMalformed
	}
	return b, nil
}

// seal writes the offset into the batch's bytes; they are outside its checksum.
func (b *batch) seal() {
	binary.BigEndian.PutUint64(b.raw, uint64(b.base))
	for i, c := range b.copies {
		c.offset = b.base + int64(i)
	}
}
