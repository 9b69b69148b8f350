package cli

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestBusyLine: the line appears after two seconds, never in the middle of other output, and leaves nothing behind.
func TestBusyLine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var terminal strings.Builder
		var line BusyLine
		out := line.Wrap(&terminal)
		stop := line.Show(&terminal, "init")
		time.Sleep(2500 * time.Millisecond)
		_, _ = fmt.Fprint(out, "continue? ")
		time.Sleep(3 * time.Second)
		_, _ = fmt.Fprintln(out, "yes")
		time.Sleep(2 * time.Second)
		stop()
		if got, want := strings.ReplaceAll(terminal.String(), eraseLine, "|"), "|init: 2s|continue? yes\n|init: 7s|"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
