package diagnose

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

func TestUnusedFenceIsNoFinding(t *testing.T) {
	t.Parallel()
	unused := client.WhyNoFence(true, "")
	for protection, want := range map[sink.Protection]bool{
		{Fence: unused}:                 false,
		{Fence: unused, Tail: "denied"}: true,
		{Fence: "denied"}:               true,
	} {
		found := OfRelay(&health.Snapshot{Sink: sink.Status{Protection: protection}})
		if got := slices.ContainsFunc(found, func(f health.Finding) bool { return f.Code == health.ProtectionOff }); got != want {
			t.Errorf("%+v: protection_off is %v, want %v", protection, got, want)
		}
	}
}
