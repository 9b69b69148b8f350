package continuity

import (
	"slices"
	"testing"
)

func TestRecreatedTopics(t *testing.T) {
	t.Parallel()
	kept := map[string]string{"same": "1", "orders": "2", "carts": "3", "deleted": "4"}
	now := map[string]string{"same": "1", "orders": "5", "carts": "6", "new": "7"}
	if got, want := RecreatedTopics(kept, now), []string{"carts", "orders"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
