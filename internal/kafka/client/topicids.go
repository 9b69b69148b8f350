package client

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"github.com/segmentio/kafka-go/protocol"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// metadataWithIDs is the first version of Metadata that returns topic ids (KIP-516). kafka-go does not support it.
const metadataWithIDs = 10

// TopicIDs returns the ids of those topics that exist, in the form that Kafka's tools print. Before Kafka 2.8
// there are none. A recreated topic has a new id, which reveals the loss even if it has grown past its old offsets.
func (c *Client) TopicIDs(ctx context.Context, names []string) (map[string]string, error) {
	if apis, err := c.APIs(ctx); err != nil || !apis.hasVersion(protocol.Metadata, metadataWithIDs) {
		return nil, err
	}
	ids := make(map[string]string, len(names))
	for chunk := range slices.Chunk(names, TopicsPerRequest) {
		response, err := c.conns.roundTrip(ctx, &topicIDsRequest{ClientID: c.opt.ClientID, Topics: chunk})
		if err != nil {
			return nil, err
		}
		if r, ok := response.(topicIDsResponse); !ok || !r.Read(chunk, ids) {
			return nil, codec.WrongLength
		}
	}
	return ids, nil
}

// topicIDsRequest is a Metadata request of version metadataWithIDs.
type topicIDsRequest struct {
	ClientID string
	Topics   []string
}

// ApiKey implements protocol.Message.
func (*topicIDsRequest) ApiKey() protocol.ApiKey { return protocol.Metadata }

// Required implements protocol.RawExchanger.
func (*topicIDsRequest) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger. It trusts the size of the response, so the connection
// must come from package responsecheck.
func (r *topicIDsRequest) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	const noTags = 0
	b := make([]byte, 4) // for the size
	b = binary.BigEndian.AppendUint16(b, uint16(protocol.Metadata))
	b = binary.BigEndian.AppendUint16(b, metadataWithIDs)
	b = binary.BigEndian.AppendUint32(b, 0) // correlation id
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(r.ClientID))), r.ClientID...)
	b = binary.AppendUvarint(append(b, noTags), uint64(len(r.Topics)+1))
	for _, name := range r.Topics {
		b = append(b, make([]byte, 16)...) // no id
		b = append(binary.AppendUvarint(b, uint64(len(name)+1)), name...)
		b = append(b, noTags)
	}
	b = append(b, 0, 0, 0, noTags) // no auto-creation; no authorized operations for the cluster or the topics
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	if _, err := rw.Write(b); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(rw, b[:4]); err != nil {
		return nil, err
	}
	answer := make(topicIDsResponse, binary.BigEndian.Uint32(b))
	_, err := io.ReadFull(rw, answer)
	return answer, err
}

// topicIDsResponse is the response to a topicIDsRequest, without its size prefix.
type topicIDsResponse []byte

// ApiKey implements protocol.Message.
func (topicIDsResponse) ApiKey() protocol.ApiKey { return protocol.Metadata }

// Read adds the ids of the requested topics to ids. It returns false if the response is truncated.
func (a topicIDsResponse) Read(asked []string, ids map[string]string) bool {
	in := codec.Input{Rest: a}
	unsigned := func() int64 {
		n, size := binary.Uvarint(in.Rest)
		if size <= 0 || n > math.MaxInt32 {
			in.Rest, in.Short = nil, true
			return 0
		}
		in.Rest = in.Rest[size:]
		return int64(n)
	}
	text := func() []byte { return in.Bytes(unsigned() - 1) }
	tags := func() {
		for n := unsigned(); n > 0 && !in.Short; n-- {
			unsigned()
			in.Bytes(unsigned())
		}
	}
	list := func(element func()) {
		for n := unsigned() - 1; n > 0 && !in.Short; n-- {
			element()
			tags()
		}
	}
	in.Number(4) // correlation id
	tags()
	in.Number(4)  // throttle time
	list(func() { // brokers: id, host, port, rack
		in.Number(4)
		text()
		in.Number(4)
		text()
	})
	text()       // cluster
	in.Number(4) // controller
	list(func() {
		code, name, id := in.Number(2), string(text()), in.Bytes(16)
		if code == 0 && !in.Short && [16]byte(id) != [16]byte{} && slices.Contains(asked, name) {
			ids[name] = base64.RawURLEncoding.EncodeToString(id)
		}
		in.Number(1)  // internal
		list(func() { // partitions: error, number, leader, epoch; replicas, those in sync, those offline
			in.Bytes(2 + 4 + 4 + 4)
			for range 3 {
				in.Bytes(4 * (unsigned() - 1))
			}
		})
		in.Number(4) // authorized operations
	})
	return !in.Short
}
