package client

import (
	"testing"
	"time"
)

// TestTimeForANewConnection: each response comes in time, and those of a SASL handshake together do not.
func TestTimeForANewConnection(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, tt := range map[string]struct {
		responses []time.Duration
		want      time.Duration
	}{
		"the response was lost":               {[]time.Duration{s / 100}, 10 * s},
		"an open connection is slow, too":     {[]time.Duration{2 * s}, 20 * s},
		"each is a little slower than before": {[]time.Duration{11 * s, 12 * s, 13 * s}, 40 * s},
	} {
		timeout := NewResponseTimeout(10 * s)
		timeout.NoteTimeout()
		for _, took := range tt.responses {
			timeout.NoteIfSlow(took)
			timeout.noteIfQuick(took)
		}
		if got := timeout.Allowed(); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}
