package sim

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// A predecessor can write to a partition until its successor has. This file finds those late copies, and the repeats
// that docs/guarantees.md allows because of them.

// takeover is the first producer of a relay's term.
type takeover struct {
	pid   int64
	epoch int16
}

// writtenIn says which term has written a copy.
type writtenIn struct {
	term       int  // an index in cluster.takeovers
	late       bool // a later term had begun
	streamless bool // the relay sent it after it had noticed the loss of its stream, and had no fence
}

// noteTakeover records a response to InitProducerId that begins a term. The mutex is held.
func (c *cluster) noteTakeover(req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) {
	if req.ProducerID < 0 && resp.ErrorCode == 0 {
		c.takeovers = append(c.takeovers, takeover{resp.ProducerID, resp.ProducerEpoch})
	}
}

// termOf describes a batch that is being appended. The mutex is held.
func (c *cluster) termOf(b *batch) writtenIn {
	var in writtenIn
	for term, t := range c.takeovers {
		if t.pid == b.pid && t.epoch <= b.epoch {
			in.term = term
		}
	}
	in.late = in.term < len(c.takeovers)-1
	const baseOffset = 8 // the bytes that the broker overwrites
	in.streamless = slices.ContainsFunc(c.streamless, func(request []byte) bool { return bytes.Contains(request, b.raw[baseOffset:]) })
	return in
}

type openStream = func(context.Context, slot.Begin, *catalog.Published, streaming.Consumer) (relay.Stream, error)

// notingStream makes open remember its stream.
func (i *instance) notingStream(open openStream) openStream {
	return func(ctx context.Context, begin slot.Begin, expected *catalog.Published, consumer streaming.Consumer) (relay.Stream, error) {
		stream, err := open(ctx, begin, expected, consumer)
		if err == nil {
			i.stream.Store(&stream)
		}
		return stream, err
	}
}

// hasLostStream reports whether the instance knows that its newest stream has ended.
func (i *instance) hasLostStream() bool {
	stream := i.stream.Load()
	if stream == nil {
		return false
	}
	select {
	case <-(*stream).Done():
		return true
	default:
		return false
	}
}

// watchedConn is a relay's connection to a broker. It keeps the Produce requests that are sent with neither a fence nor a stream.
type watchedConn struct {
	*conn
	who *instance
}

func (c watchedConn) Write(request []byte) (int, error) {
	w := c.who.world
	if w.plan.NoFence && c.who.hasLostStream() && len(request) > 6 && binary.BigEndian.Uint16(request[4:]) == keyProduce {
		w.cluster.with(func() { w.cluster.streamless = append(w.cluster.streamless, slices.Clone(request)) })
	}
	return c.conn.Write(request)
}

// firstRepeat returns the earliest copy of a key that was not its event's first, or nil. The cluster's mutex is held.
func (c *cluster) firstRepeat(events []keyEvent) (first *copyOf) {
	for _, e := range events {
		if list := c.copies[e.ID]; len(list) > 1 && (first == nil || list[1].order < first.order) {
			first = list[1]
		}
	}
	return first
}

// judgeRepeats demands that all copies of an event but one came late, or were sent again by a term that began after
// the first repeat of their key. It counts those repeats.
func (w *world) judgeRepeats(list []*copyOf, firstRepeat *copyOf) {
	ordinary := 0
	for _, c := range list {
		if !c.late && c.term <= firstRepeat.term {
			ordinary++
		}
	}
	if id := list[0].id; ordinary > 1 {
		w.failEvent("duplicate", id, "%s is in Kafka %d times: %s", id, len(list), where(list))
		return
	}
	w.judged.lateRepeats += len(list) - 1
}

// mayBeLast reports whether a copy of an old event may be the last of its key. Without a fence, nothing stops a request
// that a relay has sent before it noticed the loss of its stream. Nor does a fence reach a partition that the key has left.
func (w *world) mayBeLast(c, newest *copyOf) bool {
	return c.late && (w.plan.NoFence && !c.streamless || c.partition != newest.partition)
}
