package sink

import "github.com/walpost/walpost/internal/kafka/codec"

// Spread returns the Partition for a record that has no key and no order. Such records are distributed over the
// topic's partitions by a hash of the event's id, so an event goes to the same partition at every publish. If Kafka
// refuses one of them, it is quarantined alone.
//
// The result is below ByKey and carries the hash, so it survives in queues and in the quarantine like any partition.
func Spread(id []byte) int32 { return ByKey - 1 - int32(codec.Murmur2(id)&0x3fffffff) }

// isSpread reports whether a record's Partition came from Spread.
func isSpread(partition int32) bool { return partition < ByKey }

// Resolve returns the partition that a record's Partition and key select in a topic with so many partitions,
// with the default partitioner.
func Resolve(partition int32, key []byte, partitions int) int32 {
	return resolve(codec.Murmur2Partitioner, partition, key, partitions)
}

func resolve(by codec.Partitioner, partition int32, key []byte, partitions int) int32 {
	switch {
	case partition == ByKey:
		return by.Partition(key, partitions)
	case isSpread(partition):
		return (ByKey - 1 - partition) % int32(partitions)
	}
	return partition
}
