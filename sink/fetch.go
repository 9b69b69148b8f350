package sink

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

const (
	fetchMaxBytes = 1 << 20
	fetchMaxWait  = 500 * time.Millisecond
)

// ledPartition is a partition that is read, and the broker that leads it; -1 when that has
// to be found out.
type ledPartition struct {
	Partition
	leader  int32
	most    int32  // bytes of an answer, which has one batch at least; 0: fetchMaxBytes
	room    []byte // for answers
	records codec.Reader
	empty   int // answers in a row that had no records
}

// fetch reads one answer's records at or above from, hands each to each, and
// returns the offset after them. An answer without records is an error that passes, see
// noRecords. So is an offset at or above the end, which the caller knew to be below it: a new
// leader does not know yet how far its followers are. What a record has is good until the next
// fetch from the partition.
func (k *Kafka) fetch(ctx context.Context, p *ledPartition, from int64, each func(*codec.Record) error) (next int64, err error) {
	defer func() {
		if _, throttled := errors.AsType[*quotaError](err); err != nil && !throttled {
			p.leader = -1 // it may have moved
		}
	}()
	ctx, endTurn := context.WithCancel(ctx)
	defer endTurn()
	answer, err := k.fetchOnce(ctx, p, from)
	if err != nil {
		return 0, err
	}
	if answer.huge {
		defer p.records.Release()
	}
	partition := &answer.partitions[0]
	if from >= partition.end {
		return 0, kafka.OffsetNotAvailable
	}
	if len(partition.records) == 0 {
		return k.noRecords(ctx, p, from, partition.end)
	}
	p.empty = 0
	next, err = p.records.Read(partition.records, from, each)
	return next, answer.named(err)
}

// emptyAnswers is after how many answers without records a partition has none.
const emptyAnswers = 3

// noRecords decides what an answer without records means, from an offset below the end. The broker may need
// longer to read them than it may wait, as from tiered storage. Or compaction has left none up to the end:
// then there is none right before the end either.
func (k *Kafka) noRecords(ctx context.Context, p *ledPartition, from, end int64) (next int64, err error) {
	newest, err := k.fetchOnce(ctx, p, end-1)
	if err != nil {
		return 0, err
	}
	if p.empty++; len(newest.partitions[0].records) > 0 || p.empty < emptyAnswers {
		return 0, fmt.Errorf("the broker gives no records from offset %d on, and the partition ends at %d: %w", from, end, kafka.OffsetNotAvailable)
	}
	p.empty = 0
	return end, nil
}

// fetchOnce finds out who leads the partition, if it must, and asks. The answer has this
// partition. A huge answer has its turn until ctx ends.
func (k *Kafka) fetchOnce(ctx context.Context, p *ledPartition, from int64) (*fetchAnswer, error) {
	if p.leader < 0 {
		cluster, err := k.metadata(ctx, []string{p.Topic})
		if err != nil {
			return nil, err
		}
		if p.leader, err = leaderOf(cluster, p.Partition); err != nil {
			return nil, err
		}
	}
	most := cmp.Or(p.most, fetchMaxBytes)
	request := k.newFetch(leader(p.leader), fetchMaxWait<<min(p.empty, 2), most)
	request.add(p.Partition, from, most)
	request.room, p.room = p.room, nil
	request.awaitTurn = func() { awaitTurn(ctx) }
	answer, err := k.askFetch(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("fetch: %w", err)
	}
	if !answer.huge {
		p.room = answer.bytes
	}
	switch {
	case answer.err != 0:
		return nil, answer.err
	case answer.throttled > 0 && len(answer.partitions) == 0:
		return nil, &quotaError{answer.throttled}
	case len(answer.partitions) != 1:
		return nil, fmt.Errorf("fetch: %w", errNoAnswer)
	case answer.partitions[0].err != 0:
		return nil, answer.partitions[0].err
	}
	return answer, nil
}

// An answer has one batch at least, however large that is, and several partitions are read at once. So huge answers take turns.
var hugeTurn = make(chan struct{}, 1)

// turnTime is how long an answer waits for its turn: the broker of the one before may hang.
const turnTime = 5 * time.Second

// awaitTurn takes the turn, and gives it back when ctx ends.
func awaitTurn(ctx context.Context) {
	select {
	case hugeTurn <- struct{}{}:
		context.AfterFunc(ctx, func() { <-hugeTurn })
	case <-time.After(turnTime):
	case <-ctx.Done():
	}
}

func (k *kafkaClient) newFetch(from leader, wait time.Duration, maxBytes int32) *fetchRequest {
	return &fetchRequest{
		ReplicaID:    -1, // a client
		MaxWaitTime:  int32(wait.Milliseconds()),
		MinBytes:     1,
		MaxBytes:     maxBytes,
		SessionID:    -1, // none
		SessionEpoch: -1,
		leader:       from,
		client:       k.opt.ClientID,
	}
}

// add asks for a partition; its topic is not in the request yet.
func (r *fetchRequest) add(p Partition, from int64, maxBytes int32) {
	r.Topics = append(r.Topics, fetch.RequestTopic{Topic: p.Topic, Partitions: []fetch.RequestPartition{{
		Partition: p.Number, CurrentLeaderEpoch: -1, FetchOffset: from, LogStartOffset: -1, PartitionMaxBytes: maxBytes,
	}}})
}

// Prepare implements protocol.PreparedMessage.
func (r *fetchRequest) Prepare(version int16) { r.version = version }

// Required implements protocol.RawExchanger. The library would copy each record several times.
func (*fetchRequest) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger. The connection is one of package responsecheck: what
// it announces has arrived, or megabytes of it have.
func (r *fetchRequest) RawExchange(rw io.ReadWriter) (protocol.Message, error) {
	if err := protocol.WriteRequest(rw, r.version, 0, r.client, r); err != nil {
		return nil, err
	}
	answer := &fetchAnswer{version: r.version}
	if c, ok := rw.(*protocol.Conn); ok {
		answer.broker = c.RemoteAddr().String()
	}
	var size [4]byte
	_, err := io.ReadFull(rw, size[:])
	if err == nil {
		n := int(binary.BigEndian.Uint32(size[:]))
		if answer.huge = n > int(r.MaxBytes)+maxKept; answer.huge {
			if r.awaitTurn != nil {
				r.awaitTurn()
			}
			r.room = codec.Allocate(n)
		}
		answer.bytes = slices.Grow(r.room[:0], n)[:n]
		_, err = io.ReadFull(rw, answer.bytes)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return answer, err
}

// fetchAnswer is the answer to a fetchRequest.
type fetchAnswer struct {
	broker     string
	version    int16
	bytes      []byte // after its size
	huge       bool   // far more than was asked for
	throttled  time.Duration
	err        kafka.Error
	partitions []fetched
}

// ApiKey implements protocol.Message.
func (*fetchAnswer) ApiKey() protocol.ApiKey { return protocol.Fetch }

// fetched is what the answer has of a partition.
type fetched struct {
	Partition
	err     kafka.Error
	end     int64
	records []byte
}

func (k *kafkaClient) askFetch(ctx context.Context, request *fetchRequest) (*fetchAnswer, error) {
	answer, err := k.transport.RoundTrip(ctx, k.client.Addr, request)
	if err != nil {
		return nil, err
	}
	a, ok := answer.(*fetchAnswer)
	if !ok {
		return nil, fmt.Errorf("unexpected answer %T", answer)
	}
	if !a.read() {
		return nil, a.named(codec.WrongLength)
	}
	return a, nil
}

// named says which broker has given a malformed answer.
func (a *fetchAnswer) named(err error) error {
	if m, ok := errors.AsType[codec.Malformed](err); ok {
		return &responsecheck.Error{Broker: a.broker, Text: string(m) + " (answer to Fetch)"}
	}
	return err
}

// read goes through the answer up to the records. It is false where the answer ends early.
func (a *fetchAnswer) read() bool {
	in := codec.Input{Rest: a.bytes}
	since := func(version int16, size int) int64 { // a field of later versions
		if a.version < version {
			return 0
		}
		return in.Number(size)
	}
	in.Number(4) // of the request
	a.throttled = time.Duration(since(1, 4)) * time.Millisecond
	a.err = kafka.Error(since(7, 2))
	since(7, 4) // session
	for topics := in.Number(4); topics > 0 && !in.Short; topics-- {
		topic := string(in.Bytes(in.Number(2)))
		for partitions := in.Number(4); partitions > 0 && !in.Short; partitions-- {
			p := fetched{Partition: Partition{topic, int32(in.Number(4))}, err: kafka.Error(in.Number(2)), end: in.Number(8)}
			since(4, 8)                // last stable offset
			since(5, 8)                // first offset
			in.Bytes(16 * since(4, 4)) // aborted transactions
			since(11, 4)               // another replica to read from
			p.records = in.Bytes(in.Number(4))
			a.partitions = append(a.partitions, p)
		}
	}
	return !in.Short
}
