package topology

import (
	"testing"

	"github.com/walpost/walpost/internal/pg"
)

func TestIsElsewhere(t *testing.T) {
	t.Parallel()
	primary, clone := &pg.Server{Address: "a:1", Started: "1.5"}, &pg.Server{Address: "b:1", Started: "2.5"}
	standby := &pg.Server{Address: "c:1", Started: "3.5", InRecovery: true}
	if !isElsewhere(memberName(primary, "standby"), clone, "standby") {
		t.Error("a slot with the name standby hides its relay from a copy")
	}
	for _, test := range []struct {
		there, here *pg.Server
		slot        string
		want        bool
	}{
		{primary, primary, "other", false},
		{primary, clone, "other", true},
		{standby, standby, "same", false},
		{standby, clone, "same", true},
		{clone, standby, "same", true},
		{standby, primary, "other", false},
		{primary, standby, "other", false},
	} {
		if name := memberName(test.there, "same"); isElsewhere(name, test.here, test.slot) != test.want {
			t.Errorf("member %s, seen from slot %s at %s: want %t", name, test.slot, test.here.Address, test.want)
		}
	}
}
