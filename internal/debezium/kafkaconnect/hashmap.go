package kafkaconnect

import (
	"slices"
	"unicode/utf16"
)

// HashOrder puts entries into the order in which Java's HashMap lists them. They come in
// the order in which they were put there; buckets is the size of its table.
func HashOrder[T any](entries []T, buckets int, key func(T) string) {
	BucketOrder(entries, buckets, func(e T) (h uint32) {
		for _, r := range key(e) {
			if high, low := utf16.EncodeRune(r); r > 0xffff {
				h, r = 31*h+uint32(high), low
			}
			h = 31*h + uint32(r)
		}
		return h
	})
}

// BucketOrder is HashOrder for keys of any type. Only keys that collide by the dozen, which HashMap keeps in trees,
// would come in another order.
func BucketOrder[T any](entries []T, buckets int, hashCode func(T) uint32) {
	type hashed struct {
		entry  T
		bucket int
	}
	list := make([]hashed, len(entries))
	for i, e := range entries {
		h := hashCode(e)
		list[i] = hashed{e, int(h^h>>16) & (buckets - 1)}
	}
	slices.SortStableFunc(list, func(a, b hashed) int { return a.bucket - b.bucket })
	for i := range list {
		entries[i] = list[i].entry
	}
}

// HashBuckets is the size of a HashMap's table that had so many at first, and into which
// n entries were put.
func HashBuckets(n, first int) int {
	size := 1
	for size < first || n*4 > size*3 {
		size *= 2
	}
	return size
}

// NewHashBuckets is the size in a HashMap that is made without one.
const NewHashBuckets = 16
