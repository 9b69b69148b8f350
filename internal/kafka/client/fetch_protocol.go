package client

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

// hugeExcess is by how many bytes a response must exceed the requested size to count as huge.
const hugeExcess = 1 << 20

// fetchRequest is a Fetch that reads its own response. kafka-go would copy each record several times.
type fetchRequest struct {
	ReplicaID       int32                         `kafka:"min=v0,max=v11"`
	MaxWaitTime     int32                         `kafka:"min=v0,max=v11"`
	MinBytes        int32                         `kafka:"min=v0,max=v11"`
	MaxBytes        int32                         `kafka:"min=v3,max=v11"`
	IsolationLevel  int8                          `kafka:"min=v4,max=v11"`
	SessionID       int32                         `kafka:"min=v7,max=v11"`
	SessionEpoch    int32                         `kafka:"min=v7,max=v11"`
	Topics          []fetch.RequestTopic          `kafka:"min=v0,max=v11"`
	ForgottenTopics []fetch.RequestForgottenTopic `kafka:"min=v7,max=v11"`
	RackID          string                        `kafka:"min=v11,max=v11"`
	leader
	clientID   string
	version    int16
	buffer     []byte // for the response
	beforeHuge func() // called before a huge response is read; may be nil
}

func (c *Client) newFetchRequest(broker int32, maxWait time.Duration, maxBytes int32) *fetchRequest {
	return &fetchRequest{
		ReplicaID:    consumerReplica,
		MaxWaitTime:  int32(maxWait.Milliseconds()),
		MinBytes:     1,
		MaxBytes:     maxBytes,
		SessionID:    -1, // no fetch session
		SessionEpoch: -1,
		leader:       leader(broker),
		clientID:     c.opt.ClientID,
	}
}

// add requests a partition. Those of one topic must be added in a row.
func (r *fetchRequest) add(p Partition, from int64) {
	if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != p.Topic {
		r.Topics = append(r.Topics, fetch.RequestTopic{Topic: p.Topic})
	}
	t := &r.Topics[len(r.Topics)-1]
	t.Partitions = append(t.Partitions, fetch.RequestPartition{
		Partition: p.Number, CurrentLeaderEpoch: -1, FetchOffset: from, LogStartOffset: -1, PartitionMaxBytes: r.MaxBytes,
	})
}

// ApiKey implements protocol.Message.
func (*fetchRequest) ApiKey() protocol.ApiKey { return protocol.Fetch }

// Prepare implements protocol.PreparedMessage.
func (r *fetchRequest) Prepare(version int16) { r.version = version }

// Required implements protocol.RawExchanger.
func (*fetchRequest) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger. It can trust the size of the response, because package
// responsecheck has already received the whole response or megabytes of it.
func (r *fetchRequest) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	if err := protocol.WriteRequest(rw, r.version, 0, r.clientID, r); err != nil {
		return nil, err
	}
	response := &fetchResponse{version: r.version}
	if c, ok := rw.(*protocol.Conn); ok {
		response.broker = c.RemoteAddr().String()
	}
	var size [4]byte
	_, err := io.ReadFull(rw, size[:])
	if err == nil {
		n := int(binary.BigEndian.Uint32(size[:]))
		if response.huge = n > int(r.MaxBytes)+hugeExcess; response.huge {
			if r.beforeHuge != nil {
				r.beforeHuge()
			}
			r.buffer = codec.Allocate(n)
		}
		response.bytes = slices.Grow(r.buffer[:0], n)[:n]
		_, err = io.ReadFull(rw, response.bytes)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return response, err
}

type fetchResponse struct {
	broker  string
	version int16
	bytes   []byte // without the size prefix
	huge    bool

	// Set by decode:
	throttle   time.Duration
	err        kafka.Error
	partitions []fetchedPartition
}

// ApiKey implements protocol.Message.
func (*fetchResponse) ApiKey() protocol.ApiKey { return protocol.Fetch }

type fetchedPartition struct {
	topic   string
	number  int32
	err     kafka.Error
	end     int64 // the high watermark
	records []byte
}

func (c *Client) sendFetch(ctx context.Context, request *fetchRequest) (*fetchResponse, error) {
	message, err := c.conns.roundTrip(ctx, request)
	if err != nil {
		return nil, err
	}
	response := message.(*fetchResponse)
	if !response.decode() {
		return nil, response.blameBroker(codec.WrongLength)
	}
	return response, nil
}

// blameBroker adds the broker's address to a codec.Malformed, and returns other errors unchanged.
func (r *fetchResponse) blameBroker(err error) error {
	if m, ok := errors.AsType[codec.Malformed](err); ok {
		return &responsecheck.Error{Broker: r.broker, Text: string(m) + " (response to Fetch)"}
	}
	return err
}

// decode parses everything but the record sets. It returns false if the response is truncated.
func (r *fetchResponse) decode() bool {
	in := codec.Input{Rest: r.bytes}
	since := func(version int16, size int) int64 { // a field that was added in this version
		if r.version < version {
			return 0
		}
		return in.Number(size)
	}
	in.Number(4) // correlation id
	r.throttle = time.Duration(since(1, 4)) * time.Millisecond
	r.err = kafka.Error(since(7, 2))
	since(7, 4) // session id
	for topics := in.Number(4); topics > 0 && !in.Short; topics-- {
		topic := string(in.Bytes(in.Number(2)))
		for partitions := in.Number(4); partitions > 0 && !in.Short; partitions-- {
			p := fetchedPartition{topic: topic, number: int32(in.Number(4)), err: kafka.Error(in.Number(2)), end: in.Number(8)}
			since(4, 8)                // last stable offset
			since(5, 8)                // log start offset
			in.Bytes(16 * since(4, 4)) // aborted transactions
			since(11, 4)               // preferred read replica
			p.records = in.Bytes(in.Number(4))
			r.partitions = append(r.partitions, p)
		}
	}
	return !in.Short
}
