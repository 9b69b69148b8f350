package diagnose

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
)

func TestSearchPending(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		list []checkpoint.KafkaOnly
		want bool
	}{
		"a restore":                  {[]checkpoint.KafkaOnly{{Uncertain: true}}, true},
		"a restart":                  {[]checkpoint.KafkaOnly{{}}, false},
		"a restart with lost events": {[]checkpoint.KafkaOnly{{}, {Topic: "orders", Events: 1}}, true},
		"a topic that is only named": {[]checkpoint.KafkaOnly{{Topic: "orders", Uncertain: true}}, false},
	} {
		if got := SearchPending(tt.list); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
