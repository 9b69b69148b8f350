package sink

import (
	"math"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// producer identifies who wrote a batch; the broker refuses repeats and gaps by
// it (KIP-98).
type producer struct {
	known bool
	id    int64
	epoch int16
}

// encoder turns the records at the head of a queue into a batch.
type encoder struct {
	*codec.Encoder
	late, soon, now int64 // in milliseconds; zero: no limit; see encode
	runs            []Ack // reused between batches
}

func newEncoder(compression string) (*encoder, error) {
	e, err := codec.NewEncoder(compression)
	return &encoder{Encoder: e}, err
}

// batch is what one lane sends in one request, and what is known of it once it
// is settled.
type batch struct {
	from, to int // in the encoder's bytes, with the length in front
	n        int
	body     int    // bytes of the bodies
	oldest   uint64 // the lowest Tag.Commit of its records
	newest   uint64 // the highest
	millis   int64  // its newest timestamp, or the time of sending if that is earlier
	end      cursor
	runs     []Ack
}

// encode appends a batch of the first records after c: at most count of them,
// and no more than limit bytes before compression, but at least one. The same
// records, producer and sequence give the same bytes. A record whose time is before
// e.late or after e.soon gets e.now instead, and keeps it, unless the application has chosen its time.
func (e *encoder) encode(c cursor, count, limit int, topic string, p producer, seq int32, runs []Ack) (batch, error) {
	b := batch{from: len(e.Bytes()), oldest: math.MaxUint64, runs: runs[:0]}
	e.Begin(limit)
	for b.n < count {
		next := c
		m, body := next.next()
		if !m.dated && (m.millis < e.late || e.soon > 0 && m.millis > e.soon) {
			m.millis = e.now
			next.retime(m)
		}
		if !e.Add(m.millis, body) {
			break
		}
		b.oldest = min(b.oldest, m.tag.Commit)
		b.newest = max(b.newest, m.tag.Commit)
		if last := len(b.runs) - 1; last >= 0 && b.runs[last].Tx == m.tag.Tx {
			b.runs[last].N++
		} else {
			b.runs = append(b.runs, Ack{Tx: m.tag.Tx, N: 1, Topic: topic})
		}
		b.n++
		b.body += len(body)
		c = next
	}
	err := e.End(codec.Producer{ID: p.id, Epoch: p.epoch}, seq)
	b.end, b.to, b.millis = c, len(e.Bytes()), min(e.MaxTime(), e.now)
	return b, err
}
