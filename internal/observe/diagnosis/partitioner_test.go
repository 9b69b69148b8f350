package diagnosis

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/placement"
	"github.com/walpost/walpost/sink"
)

// TestPartitionerHintAfterAWrite checks that the hint of quarantined events follows the slot's later writes.
func TestPartitionerHintAfterAWrite(t *testing.T) {
	t.Parallel()
	for _, written := range []bool{false, true} {
		_, hint := ExplainReason(checkpoint.QuarantineReason{Reason: sink.PartitionerUndecided, Topic: "t", HasOffsets: written})
		if strings.HasPrefix(hint.String(), placement.KeepDefaultHint.String()) != written {
			t.Errorf("written = %t: %s", written, hint)
		}
	}
}
