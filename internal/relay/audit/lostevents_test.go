package audit

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// TestNamesAreBounded: of very many events the last are a number for each partition.
func TestNamesAreBounded(t *testing.T) {
	t.Parallel()
	named := newLostEvents()
	for i := range maxNamed + 7 {
		named.add(&dedup.OwnEvent{
			At: sink.Partition{Topic: "t", Number: int32(i % 2)}, Record: codec.Record{Offset: int64(i), Key: []byte("k\x00")},
		}, fmt.Sprint(i), false)
	}
	all := named.all()
	if len(all) != maxNamed+2 || named.total != maxNamed+7 {
		t.Fatalf("%d entries for %d events", len(all), named.total)
	}
	if diff := cmp.Diff(checkpoint.KafkaOnly{Topic: "t", Partition: 1, Offset: 1, Events: 1, EventID: "1", Key: "k"}, all[1]); diff != "" {
		t.Error(diff)
	}
	var sum int64
	for _, e := range all {
		sum += e.Events
	}
	if sum != named.total {
		t.Errorf("the entries stand for %d events, not %d", sum, named.total)
	}
}
