package outboxkafka

import (
	"context"
	"net"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/fetch"
)

// compacted is a partition whose first segment has only a batch without events, up to the offset of the only event.
type compacted struct {
	empty   protocol.RecordReader
	event   int64
	fetches int
}

func (c *compacted) RoundTrip(_ context.Context, _ net.Addr, request kafka.Request) (kafka.Response, error) {
	c.fetches++
	var records protocol.RecordReader
	switch from := request.(*fetch.Request).Topics[0].Partitions[0].FetchOffset; {
	case from < c.event:
		records = c.empty
	case from == c.event:
		records = &protocol.RecordBatch{BaseOffset: from, Records: protocol.NewRecordReader(protocol.Record{Offset: from})}
	default:
		records = &protocol.ControlBatch{BaseOffset: from}
	}
	return &fetch.Response{Topics: []fetch.ResponseTopic{{Partitions: []fetch.ResponsePartition{{
		HighWatermark: 50_000,
		RecordSet:     protocol.RecordSet{Records: &protocol.RecordStream{Records: []protocol.RecordReader{records}}},
	}}}}}, nil
}

func TestCompactedRangeIsSkipped(t *testing.T) {
	t.Parallel()
	emptied := &protocol.RecordBatch{BaseOffset: 15_000, Records: protocol.NewRecordReader()}
	for name, c := range map[string]struct {
		broker     compacted
		maxFetches int
	}{
		"marker":         {compacted{empty: &protocol.ControlBatch{BaseOffset: 20_000}, event: 20_001}, 1},
		"batch of one":   {compacted{empty: emptied, event: 15_001}, 17},
		"batch of 5,000": {compacted{empty: emptied, event: 20_000}, 17},
	} {
		a, _, _ := scripted(t, Options{}, nil)
		a.client = &kafka.Client{Transport: &c.broker}
		b, err := (&fetcher{assignment: a, sample: noSample}).fetchBatch(t.Context())
		if err != nil || b.next != c.broker.event || c.broker.fetches > c.maxFetches {
			t.Errorf("%s: at %d after %d fetches, want %d: %v", name, b.next, c.broker.fetches, c.broker.event, err)
		}
	}
}
