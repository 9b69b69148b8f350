package diagnose

import (
	"strings"
	"testing"
)

func TestWithHost(t *testing.T) {
	t.Parallel()
	for length, want := range map[int]string{20: "@relay-x7k2p.example.com", 45: "@relay-x7k2p", 56: "@*x7k2p", 62: "", 80: ""} {
		name := strings.Repeat("a", length)
		if got := WithHost(name, "relay-x7k2p.example.com"); got != name+want {
			t.Errorf("after %d bytes: got %q, want the suffix %q", length, got, want)
		}
	}
}
