package codec

import (
	"hash/crc32"
	"hash/fnv"
)

// Partitioner is the name of a function from keys to partitions. The zero value means Murmur2Partitioner.
type Partitioner string

// The default partitioners of the common clients.
const (
	Murmur2Partitioner Partitioner = "murmur2" // the Java client
	CRC32Partitioner   Partitioner = "crc32"   // librdkafka
	FNV1aPartitioner   Partitioner = "fnv1a"   // sarama, and kafka-go's Hash balancer

	KafkaJSLegacyPartitioner Partitioner = "kafkajs-legacy" // KafkaJS before 2.0, and its LegacyPartitioner
)

// Partitioners lists them all.
var Partitioners = []Partitioner{Murmur2Partitioner, CRC32Partitioner, FNV1aPartitioner, KafkaJSLegacyPartitioner}

// Partition returns the partition of a key. A nil key counts as the empty one.
func (p Partitioner) Partition(key []byte, partitions int) int32 {
	switch p {
	case CRC32Partitioner:
		return int32(crc32.ChecksumIEEE(key) % uint32(partitions))
	case FNV1aPartitioner:
		h := fnv.New32a()
		_, _ = h.Write(key)
		n := int32(h.Sum32()) % int32(partitions) // signed, which is not the same as clearing the sign bit
		return max(n, -n)
	case KafkaJSLegacyPartitioner:
		return (kafkaJSLegacyHash(key) & 0x7fffffff) % int32(partitions)
	default:
		return PartitionOf(key, partitions)
	}
}

// PartitionOf is the partition that the Java client's default partitioner
// chooses for a key (BuiltInPartitioner.partitionForKey): murmur2 with the sign
// bit cleared, modulo the topic's number of partitions. A nil key counts as the
// empty one.
func PartitionOf(key []byte, partitions int) int32 {
	return int32((Murmur2(key) & 0x7fffffff) % uint32(partitions))
}

// Murmur2 is the hash of org.apache.kafka.common.utils.Utils.
func Murmur2(data []byte) uint32 {
	const (
		seed = 0x9747b28c
		m    = 0x5bd1e995
		r    = 24
	)
	h := seed ^ uint32(len(data))
	for len(data) >= 4 {
		k := uint32(data[0]) | uint32(data[1])<<8 | uint32(data[2])<<16 | uint32(data[3])<<24
		k *= m
		k ^= k >> r
		k *= m
		h *= m
		h ^= k
		data = data[4:]
	}
	switch len(data) {
	case 3:
		h ^= uint32(data[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(data[1]) << 8
		fallthrough
	case 1:
		h ^= uint32(data[0])
		h *= m
	}
	h ^= h >> 13
	h *= m
	h ^= h >> 15
	return h
}
