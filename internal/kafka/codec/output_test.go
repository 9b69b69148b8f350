package codec

import (
	"encoding/binary"
	"testing"
)

func TestVarintSize(t *testing.T) {
	t.Parallel()
	for _, v := range []int64{0, -1, 1, 63, 64, -64, -65, 8191, 8192, 1 << 31, -1 << 31, 1<<63 - 1, -1 << 63} {
		if got, want := VarintSize(v), len(binary.AppendVarint(nil, v)); got != want {
			t.Errorf("VarintSize(%d) = %d, want %d", v, got, want)
		}
	}
}
