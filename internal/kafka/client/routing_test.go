package client

import (
	"bytes"
	"testing"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"
	"github.com/segmentio/kafka-go/protocol/listoffsets"
	"github.com/segmentio/kafka-go/protocol/rawproduce"
)

// TestLeaderRequestsAreTheLibrarys: byte for byte, in every version that the library
// may choose.
func TestLeaderRequestsAreTheLibrarys(t *testing.T) {
	t.Parallel()
	const to leader = 7
	records := func() protocol.RawRecordSet {
		return protocol.RawRecordSet{Reader: bytes.NewReader([]byte("a batch"))}
	}
	produce := func() []rawproduce.RequestTopic {
		return []rawproduce.RequestTopic{{Topic: "t", Partitions: []rawproduce.RequestPartition{{Partition: 3, RecordSet: records()}}}}
	}
	offsets := []listoffsets.RequestTopic{{Topic: "t", Partitions: []listoffsets.RequestPartition{{Partition: 3, CurrentLeaderEpoch: 4, Timestamp: 5}}}}
	fetches := []fetch.RequestTopic{{Topic: "t", Partitions: []fetch.RequestPartition{
		{Partition: 3, CurrentLeaderEpoch: 4, FetchOffset: 5, LogStartOffset: 6, PartitionMaxBytes: 7},
	}}}
	forgotten := []fetch.RequestForgottenTopic{{Topic: "f", Partitions: []int32{1, 2}}}
	for name, tt := range map[string]struct {
		first, last int16
		library     func() protocol.Message
		ours        func() protocol.Message
	}{
		"produce": {
			0, 8,
			func() protocol.Message {
				return &rawproduce.Request{TransactionalID: "x", Acks: -1, Timeout: 9, Topics: produce()}
			},
			func() protocol.Message {
				return &ProduceRequest{TransactionalID: "x", Acks: -1, Timeout: 9, Topics: produce(), leader: to}
			},
		},
		"list offsets": {
			1, 5,
			func() protocol.Message {
				return &listoffsets.Request{ReplicaID: -1, IsolationLevel: 1, Topics: offsets}
			},
			func() protocol.Message {
				return &offsetsRequest{ReplicaID: -1, IsolationLevel: 1, Topics: offsets, leader: to}
			},
		},
		"fetch": {
			0, 11,
			func() protocol.Message {
				return &fetch.Request{
					ReplicaID: -1, MaxWaitTime: 1, MinBytes: 2, MaxBytes: 3, IsolationLevel: 1, SessionID: 8, SessionEpoch: 9,
					Topics: fetches, ForgottenTopics: forgotten, RackID: "r",
				}
			},
			func() protocol.Message {
				return &fetchRequest{
					ReplicaID: -1, MaxWaitTime: 1, MinBytes: 2, MaxBytes: 3, IsolationLevel: 1, SessionID: 8, SessionEpoch: 9,
					Topics: fetches, ForgottenTopics: forgotten, RackID: "r", leader: to,
				}
			},
		},
	} {
		for version := tt.first; version <= tt.last; version++ {
			var library, ours bytes.Buffer
			if err := protocol.WriteRequest(&library, version, 1, "client", tt.library()); err != nil {
				t.Errorf("%s %d: the library's: %v", name, version, err)
			}
			if err := protocol.WriteRequest(&ours, version, 1, "client", tt.ours()); err != nil {
				t.Errorf("%s %d: ours: %v", name, version, err)
			}
			if !bytes.Equal(ours.Bytes(), library.Bytes()) {
				t.Errorf("%s %d: %x, want %x", name, version, ours.Bytes(), library.Bytes())
			}
		}
	}
}
