package logging

import (
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestNotesArePlainLines(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log, err := New(Options{Writer: &out, Format: Notes})
	must.OK(t, err)
	log.With(zap.Int("rows", 1)).Warn("stalled", zap.String("table", "a\nhint: forged"), zap.Error(nil), zap.String(HintKey, "wait"))
	Flush(log)
	if got, want := out.String(), "relay: stalled; table: a hint: forged\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
