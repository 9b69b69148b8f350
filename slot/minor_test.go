package slot

import (
	"strings"
	"testing"
)

// TestMinorReleases: which releases leave rows out after a change of the publication, and which fail. To see one fail
// takes gigabytes: on 17.5, make a table in each of 25 transactions that are open at the same time, and commit them.
func TestMinorReleases(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version             int
		passesOver, runsOut bool
	}{
		{140017, true, false}, {140018, false, true}, {140019, false, false}, {140023, false, false},
		{150012, true, false}, {150013, false, true}, {150014, false, false},
		{160000, true, false}, {160008, true, false}, {160009, false, true}, {160010, false, false},
		{170004, true, false}, {170005, false, true}, {170006, false, false},
		{180000, false, false}, {180004, false, false}, {190000, false, false}, {0, false, false},
	} {
		info := &Info{ServerVersion: c.version}
		if info.PassesOver() != c.passesOver || info.runsOut() != c.runsOut {
			t.Errorf("%d: passes over %v, runs out %v; want %v, %v", c.version, info.PassesOver(), info.runsOut(), c.passesOver, c.runsOut)
		}
	}
	if (*Info)(nil).PassesOver() {
		t.Error("a server that is not known passes over rows")
	}
	old := &Info{ServerVersion: 150012}
	if !strings.Contains(old.PassesOverText(), "PostgreSQL 15.12 ") || !strings.Contains(old.PassesOverHint(), "15.14") {
		t.Errorf("%s; %s", old.PassesOverText(), old.PassesOverHint())
	}
}
