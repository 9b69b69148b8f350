package codec

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestTrim(t *testing.T) {
	t.Parallel()
	e, err := NewEncoder("gzip")
	must.OK(t, err)
	e.Reset(1 << 20)
	e.compressed.Grow(1 << 20)
	if e.Trim(2<<20) || e.buf == nil || e.compressed.Cap() == 0 {
		t.Error("buffers of the usual size are gone")
	}
	e.Reset(10 << 20)
	e.compressed.Grow(10 << 20)
	if !e.Trim(2<<20) || e.buf != nil || e.compressed.Cap() != 0 {
		t.Error("buffers of a huge record are kept")
	}
}
