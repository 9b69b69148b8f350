package codec

import "encoding/binary"

// kafkaJSLegacyHash is the hash of KafkaJS's LegacyPartitioner. It differs from murmur2 in two ways: products are rounded
// to JavaScript's floating-point numbers, and an incomplete last block is mixed in twice.
func kafkaJSLegacyHash(key []byte) int32 {
	multiply := func(n int32) int32 { return int32(int64(float64(n) * 0x5bd1e995)) }
	fold := func(n int32, bits int) int32 { return n ^ int32(uint32(n)>>bits) }
	h := int32(0x9747b28c ^ uint32(len(key)))
	for len(key) > 0 {
		var block [4]byte
		size := copy(block[:], key)
		key = key[size:]
		k := int32(binary.LittleEndian.Uint32(block[:]))
		h = multiply(h) ^ multiply(fold(multiply(k), 24))
		if size < len(block) {
			h = multiply(h ^ k)
		}
	}
	return fold(multiply(fold(h, 13)), 15)
}
