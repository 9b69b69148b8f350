package transform

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
)

// TestMessageDecoderIsNotToBeRemoved checks the hint for a transform without which a connector routes no event.
func TestMessageDecoderIsNotToBeRemoved(t *testing.T) {
	t.Parallel()
	if got := missing("io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent"); strings.Contains(problem.Hint(got), "remove") {
		t.Errorf("got hint %q", problem.Hint(got))
	}
}
