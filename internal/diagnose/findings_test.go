package diagnose

import (
	"testing"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestSameFault(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		own, reported health.Finding
		want          bool
	}{
		"one slot, other words":    {health.Finding{Code: health.SlotLost, Text: "a"}, health.Finding{Code: health.SlotLost, Text: "b"}, true},
		"one error, other codes":   {health.Finding{Code: health.SchemaOutdated, Text: "a"}, health.Finding{Code: health.PostgresRefuses, Text: notPublishing("a")}, true},
		"two roles are refused":    {health.Finding{Code: health.NotPermitted, Text: "a"}, health.Finding{Code: health.NotPermitted, Text: notPublishing("b")}, false},
		"the same gap":             {health.Finding{Code: health.Gap, Subject: "gap 1", Text: "a"}, health.Finding{Code: health.Gap, Subject: "gap 1", Text: "b"}, true},
		"two gaps, the same words": {health.Finding{Code: health.Gap, Subject: "gap 1", Text: "a"}, health.Finding{Code: health.Gap, Subject: "gap 12", Text: "a"}, false},
		"one table, other words":   {health.Finding{Code: health.TableUnfit, Text: "a"}, health.Finding{Code: health.TableUnfit, Text: "b"}, true},
	} {
		if got := sameFault(test.own, test.reported); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestPublicationComesBeforeALostSlot(t *testing.T) {
	t.Parallel()
	for hadSlot, first := range map[bool]health.Code{true: health.Publication, false: health.SlotMissing} {
		var found list
		SlotSource{}.addFaults(&Facts{Slot: &slot.Info{}, HadSlot: hadSlot, SlotErr: slot.ErrNotFound, PublicationErr: catalog.ErrPublication}, &found, nil)
		if len(found) != 2 || found[0].Code != first {
			t.Errorf("had a slot: %t: got %v", hadSlot, found)
		}
	}
}
