package routing

import (
	"slices"
	"testing"
)

func TestRoutingChanges(t *testing.T) {
	t.Parallel()
	before := routing{"same": "a", "unset": "", "renamed": "old", "removed": "a", "set": "", "topic": "<type>"}
	after := routing{"same": "a", "unset": "", "renamed": "new\nold", "added": "a", "set": "b", "topic": "<type|snake>"}
	if got, want := after.changesFrom(before), []string{"set from none to b", "topic from <type> to <type|snake>"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
