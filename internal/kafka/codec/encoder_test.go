package codec

import "testing"

func TestResetReservesInProportionToTheRequest(t *testing.T) {
	t.Parallel()
	var e Encoder
	allocations := 0
	for size := 64 << 10; size <= 4<<20; size += 50_000 {
		before := e.Capacity()
		e.Reset(size)
		if spare := e.Capacity() - size; spare < 0 || spare >= min(size, 1<<20) {
			t.Fatalf("a request of %d bytes gets a buffer of %d", size, e.Capacity())
		}
		if e.Capacity() != before {
			allocations++
		}
	}
	if allocations > 8 {
		t.Errorf("growing to 4 MB took %d allocations, want at most 8", allocations)
	}
}
