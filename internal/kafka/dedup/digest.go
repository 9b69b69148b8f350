package dedup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"strings"

	"github.com/walpost/walpost/internal/kafka/codec"
)

const (
	// IDHeader carries the event id.
	IDHeader = "id"
	// ReplayHeader marks a record that "walpost replay" has published, and names that run. It never counts as a relay's delivery.
	ReplayHeader = "walpost-replay"

	// runHeaderPrefix starts the Debezium headers that name the run of the relay, and so differ between copies.
	runHeaderPrefix = "__debezium.context."
)

// Content is the part of a record that identifies it (I11).
//
// The event id alone is not enough, because other tables and databases may also count from 1.
// The partition is left out, because adding partitions to a topic moves keys. The timestamp is
// left out, because other tools set it differently.
type Content struct {
	Topic      string
	Key, Value []byte
	Headers    []codec.Header
}

// ContentOf returns the content of a record in a topic.
func ContentOf(topic string, r *codec.Record) Content {
	return Content{Topic: topic, Key: r.Key, Value: r.Value, Headers: r.Headers}
}

// HasID reports whether the record is an event. Others, such as heartbeats, can be equal without being duplicates.
func (c Content) HasID() bool { return hasHeader(c.Headers, IDHeader) }

// longID is the length from which an id does not end a key by chance.
const longID = 16

// KeyHasID reports whether the key has the value of the event id. A converter may have put the key into JSON, or after a
// binary prefix.
func (c Content) KeyHasID() bool {
	for i := range c.Headers {
		if c.Headers[i].Name == IDHeader {
			id := bytes.Trim(c.Headers[i].Value, `"}`)
			before, found := bytes.CutSuffix(bytes.TrimRight(c.Key, `"}`), id)
			return found && len(id) > 0 && (len(id) >= longID || len(before) == 0 || bytes.ContainsAny(before[len(before)-1:], `":`))
		}
	}
	return false
}

// isRelayedEvent reports whether a record is an event as a relay publishes it.
func isRelayedEvent(r *codec.Record) bool {
	return hasHeader(r.Headers, IDHeader) && !hasHeader(r.Headers, ReplayHeader)
}

func hasHeader(headers []codec.Header, name string) bool {
	for i := range headers {
		if headers[i].Name == name {
			return true
		}
	}
	return false
}

// isTraceHeader reports whether a header belongs to the trace context, which Debezium propagates in its own way.
func isTraceHeader(h codec.Header) bool {
	return h.Name == "traceparent" || h.Name == "tracestate" || h.Name == "baggage"
}

// Digest is the hash of a Content. A collision is as likely as one of two random UUIDs.
// The quarantine stores digests, so their computation must not change.
type Digest [16]byte

// Hasher computes digests without allocating. It is not safe for concurrent use.
type Hasher struct {
	hash    hash.Hash
	scratch []byte
	headers []codec.Header
}

// NewHasher returns a Hasher.
func NewHasher() *Hasher { return &Hasher{hash: sha256.New()} }

// Sum returns the digest of c. Every field is prefixed with its length, so that none can run into the next.
func (h *Hasher) Sum(c Content) Digest { return h.sum(c, false) }

// sum returns the digest of c, or with ignoreTraces the digest that c would have without its trace headers.
func (h *Hasher) sum(c Content, ignoreTraces bool) (d Digest) {
	h.hash.Reset()
	h.writeString(c.Topic)
	h.writeBytes(c.Key)
	h.writeBytes(c.Value)
	for i := range c.Headers {
		header := &c.Headers[i]
		if strings.HasPrefix(header.Name, runHeaderPrefix) || codec.IsRowTime(*header) || ignoreTraces && isTraceHeader(*header) {
			continue
		}
		h.writeString(header.Name)
		h.writeBytes(header.Value)
	}
	h.scratch = h.hash.Sum(h.scratch[:0])
	copy(d[:], h.scratch)
	return d
}

func (h *Hasher) writeString(s string) {
	h.scratch = append(binary.AppendVarint(h.scratch[:0], int64(len(s))), s...)
	_, _ = h.hash.Write(h.scratch) // writing to a hash never fails
}

func (h *Hasher) writeBytes(b []byte) {
	length := int64(len(b))
	if b == nil {
		length = -1
	}
	h.scratch = binary.AppendVarint(h.scratch[:0], length)
	_, _ = h.hash.Write(h.scratch)
	_, _ = h.hash.Write(b)
}
