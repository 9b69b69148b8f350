package transform

import (
	"strings"
	"testing"
)

// TestMessageDecoderIsNotToBeRemoved checks the hint for a transform without which a connector routes no event.
func TestMessageDecoderIsNotToBeRemoved(t *testing.T) {
	t.Parallel()
	if got := missing("io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent"); strings.Contains(got.HintText, "remove") {
		t.Errorf("got hint %q", got.HintText)
	}
}
