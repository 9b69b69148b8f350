package codec

import "encoding/binary"

func AppendField(b, v []byte) []byte {
	if v == nil {
		return append(b, 1) // zigzag varint of -1
	}
	return append(binary.AppendVarint(b, int64(len(v))), v...)
}

func FieldSize(v []byte) int {
	if v == nil {
		return 1
	}
	return VarintSize(int64(len(v))) + len(v)
}

// VarintSize is the length of binary.AppendVarint's result.
func VarintSize(v int64) int {
	u := uint64(v)<<1 ^ uint64(v>>63)
	n := 1
	for u >= 0x80 {
		u >>= 7
		n++
	}
	return n
}
