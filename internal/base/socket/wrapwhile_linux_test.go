package socket

import (
	"errors"
	"syscall"
	"testing"
)

// TestWritesWhileAllowed: it is asked again for what the socket did not take at once.
func TestWritesWhileAllowed(t *testing.T) {
	t.Parallel()
	a, _ := pair(t, "tcp")
	asked := 0
	conn := WrapWhile(a, func() bool { asked++; return asked == 1 })
	n, err := conn.Write(make([]byte, 64<<20))
	if !errors.Is(err, syscall.ECONNABORTED) || n == 0 {
		t.Errorf("wrote %d bytes, %v, want some and then an error", n, err)
	}
}
