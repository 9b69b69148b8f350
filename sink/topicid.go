package sink

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

// A topic that is deleted and made again gets another id (KIP-516). That tells of the loss also where its partitions
// have grown past their old ends. The client library does not know the version of Metadata that has the ids.

const metadataWithIDs = 10

// TopicIDs gives the ids of those topics that exist, as Kafka's tools print them. A cluster before Kafka 2.8 has none.
func (k *Kafka) TopicIDs(ctx context.Context, names []string) (map[string]string, error) {
	defer k.disconnect()
	versions, err := k.client.ApiVersions(ctx, &kafka.ApiVersionsRequest{})
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(versions.ApiKeys, func(v kafka.ApiVersionsResponseApiKey) bool {
		return v.ApiKey == int(protocol.Metadata) && v.MinVersion <= metadataWithIDs && metadataWithIDs <= v.MaxVersion
	}) {
		return nil, nil
	}
	ids := make(map[string]string, len(names))
	for piece := range slices.Chunk(names, describeAtOnce) {
		answer, err := k.transport.RoundTrip(ctx, k.client.Addr, &idsRequest{k.opt.ClientID, piece})
		if err != nil {
			return nil, err
		}
		if a, ok := answer.(idsAnswer); !ok || !a.read(piece, ids) {
			return nil, wrongLength
		}
	}
	return ids, nil
}

// MadeAnew notes that a topic has another id than when it acknowledged records. Lost gives its partitions.
func (k *Kafka) MadeAnew(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for p, end := range k.registered {
		if _, known := k.lost[p]; p.Topic == name && !known {
			k.noteLost(p, end)
		}
	}
}

type idsRequest struct {
	client string
	topics []string
}

// ApiKey implements protocol.Message.
func (*idsRequest) ApiKey() protocol.ApiKey { return protocol.Metadata }

// Required implements protocol.RawExchanger.
func (*idsRequest) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger. The connection is one of package responsecheck: what it announces has arrived.
func (r *idsRequest) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	const noTags = 0
	b := make([]byte, 4) // for the size
	b = binary.BigEndian.AppendUint16(b, uint16(protocol.Metadata))
	b = binary.BigEndian.AppendUint16(b, metadataWithIDs)
	b = binary.BigEndian.AppendUint32(b, 0) // number of the request
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(r.client))), r.client...)
	b = binary.AppendUvarint(append(b, noTags), uint64(len(r.topics)+1))
	for _, name := range r.topics {
		b = append(b, make([]byte, 16)...) // no id
		b = append(binary.AppendUvarint(b, uint64(len(name)+1)), name...)
		b = append(b, noTags)
	}
	b = append(b, 0, 0, 0, noTags) // make no topics; tell no rights, of the cluster or of the topics
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	if _, err := rw.Write(b); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(rw, b[:4]); err != nil {
		return nil, err
	}
	answer := make(idsAnswer, binary.BigEndian.Uint32(b))
	_, err := io.ReadFull(rw, answer)
	return answer, err
}

// idsAnswer is the answer to an idsRequest, after its size.
type idsAnswer []byte

// ApiKey implements protocol.Message.
func (idsAnswer) ApiKey() protocol.ApiKey { return protocol.Metadata }

// read adds the ids of the topics that were asked for. It is false where the answer ends early.
func (a idsAnswer) read(asked []string, ids map[string]string) bool {
	in := input{rest: a}
	unsigned := func() int64 {
		n, size := binary.Uvarint(in.rest)
		if size <= 0 || n > math.MaxInt32 {
			in.rest, in.short = nil, true
			return 0
		}
		in.rest = in.rest[size:]
		return int64(n)
	}
	text := func() []byte { return in.bytes(unsigned() - 1) }
	tags := func() {
		for n := unsigned(); n > 0 && !in.short; n-- {
			unsigned()
			in.bytes(unsigned())
		}
	}
	list := func(element func()) {
		for n := unsigned() - 1; n > 0 && !in.short; n-- {
			element()
			tags()
		}
	}
	in.number(4) // of the request
	tags()
	in.number(4)  // throttled
	list(func() { // brokers: id, host, port, rack
		in.number(4)
		text()
		in.number(4)
		text()
	})
	text()       // cluster
	in.number(4) // controller
	list(func() {
		code, name, id := in.number(2), string(text()), in.bytes(16)
		if code == 0 && !in.short && [16]byte(id) != [16]byte{} && slices.Contains(asked, name) {
			ids[name] = base64.RawURLEncoding.EncodeToString(id)
		}
		in.number(1)  // internal
		list(func() { // partitions: error, number, leader, epoch; replicas, those in sync, those offline
			in.bytes(2 + 4 + 4 + 4)
			for range 3 {
				in.bytes(4 * (unsigned() - 1))
			}
		})
		in.number(4) // rights
	})
	return !in.short
}
