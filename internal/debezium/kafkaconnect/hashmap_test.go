package kafkaconnect

import (
	"slices"
	"testing"
)

// The hash codes and sizes were printed by Java 17.
func TestHashMapOrder(t *testing.T) {
	t.Parallel()
	hashes := map[string]uint32{"": 0, "a": 97, "zebra": 115776262, "Aa": 2112, "BB": 2112, "é": 233, "😀": 1772899}
	for buckets := 1; buckets <= 1<<24; buckets *= 2 {
		got := []string{"😀", "zebra", "BB", "Aa", "é", "a", ""}
		want := slices.Clone(got)
		HashOrder(got, buckets, func(key string) string { return key })
		BucketOrder(want, buckets, func(key string) uint32 { return hashes[key] })
		if !slices.Equal(got, want) {
			t.Errorf("%d buckets: got %q, want %q", buckets, got, want)
		}
	}
	for n, want := range map[int]int{0: 16, 12: 16, 13: 32, 24: 32, 25: 64, 1000: 2048} {
		if got := HashBuckets(n, NewHashBuckets); got != want {
			t.Errorf("%d entries: %d buckets, want %d", n, got, want)
		}
	}
}
