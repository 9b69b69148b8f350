package codec

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit/allocs"
)

// The vectors are those of Kafka's own UtilsTest.
func TestMurmur2(t *testing.T) {
	t.Parallel()
	for data, want := range map[string]int32{
		"21":                         -973932308,
		"foobar":                     -790332482,
		"a-little-bit-long-string":   -985981536,
		"a-little-bit-longer-string": -1486304829,
		"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8": -58897971,
		"abc": 479470107,
	} {
		if got := int32(Murmur2([]byte(data))); got != want {
			t.Errorf("Murmur2(%q) = %d, want %d", data, got, want)
		}
	}
}

func TestPartitionersAgreeWithKafkaGo(t *testing.T) {
	t.Parallel()
	balancers := map[Partitioner]kafka.Balancer{
		"": kafka.Murmur2Balancer{Consistent: true}, Murmur2Partitioner: kafka.Murmur2Balancer{Consistent: true},
		CRC32Partitioner: kafka.CRC32Balancer{Consistent: true}, FNV1aPartitioner: &kafka.Hash{},
	}
	random := rand.New(rand.NewPCG(1, 2))
	for _, partitions := range []int{1, 2, 7, 12, 48, 5000} {
		ids := make([]int, partitions)
		for i := range ids {
			ids[i] = i
		}
		keys := [][]byte{nil, {}, {0}, {0xff}}
		for range 2000 {
			key := make([]byte, random.IntN(70))
			for i := range key {
				key[i] = byte(random.Uint32())
			}
			keys = append(keys, key)
		}
		for _, key := range keys {
			for p, balancer := range balancers {
				got, want := p.Partition(key, partitions), balancer.Balance(kafka.Message{Key: append([]byte{}, key...)}, ids...) // nil counts as empty
				if int(got) != want {
					t.Fatalf("%s: Partition(%x, %d) = %d, want %d", p, key, partitions, got, want)
				}
			}
		}
	}
}

func TestPartitionersAgreeWithKafkaJS(t *testing.T) {
	t.Parallel()
	vectors, err := os.ReadFile("testdata/kafkajs.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(strings.TrimSpace(string(vectors)), "\n") {
		var key []byte
		var partitions int
		var want [2]int32
		if _, err := fmt.Sscanf(line, "%x %d %d %d", &key, &partitions, &want[0], &want[1]); err != nil {
			t.Fatal(err)
		}
		if got := [2]int32{KafkaJSLegacyPartitioner.Partition(key, partitions), Murmur2Partitioner.Partition(key, partitions)}; got != want {
			t.Errorf("%s: got %v", line, got)
		}
	}
}

func TestPartitionersDoNotAllocate(t *testing.T) {
	key := []byte("order-1")
	for _, p := range Partitioners {
		if n := allocs.PerRun(100, func() { p.Partition(key, 12) }); n > 0 {
			t.Errorf("%s: %v allocations", p, n)
		}
	}
}
