package slot

import (
	"testing"

	"github.com/jackc/pglogrepl"
)

// TestJudgeStandby: what is to be mended, and what is as an operator wants it.
func TestJudgeStandby(t *testing.T) {
	t.Parallel()
	at := func(i Info, lsn pglogrepl.LSN) *Info {
		i.ConfirmedFlushLSN = &lsn
		return &i
	}
	yes, no := new(true), new(false)
	primary := at(Info{ServerVersion: 170000, Failover: yes}, 5<<30)
	older := at(Info{ServerVersion: 160000}, 5<<30)
	for name, test := range map[string]struct {
		there, primary *Info
		copies         bool
		wrong, usable  bool
	}{
		"no failover slots":            {&Info{ServerVersion: 170000}, primary, false, false, false},
		"not wanted for this slot":     {&Info{ServerVersion: 170000}, at(Info{Failover: no}, 1), true, false, false},
		"not copied":                   {&Info{ServerVersion: 170000}, primary, true, true, false},
		"copied":                       {at(Info{Exists: true, Synced: yes}, 5<<30), primary, true, false, true},
		"not ready":                    {at(Info{Exists: true, Synced: yes, Temporary: true}, 5<<30), primary, true, true, false},
		"lost":                         {&Info{Exists: true, Synced: yes, WALStatus: "lost"}, primary, true, true, false},
		"of the old primary":           {at(Info{Exists: true, Synced: no}, 4<<30), primary, true, true, false},
		"it follows no more":           {at(Info{Exists: true, Synced: yes}, 1<<30), primary, true, true, true},
		"16, without Patroni":          {&Info{ServerVersion: 160000}, older, false, false, false},
		"16, Patroni keeps it":         {at(Info{Exists: true, ServerVersion: 160000}, 5<<30-1), older, false, false, true},
		"16, of the old primary":       {at(Info{Exists: true, ServerVersion: 160000}, 1<<30), older, false, true, true},
		"16, of the old primary, lost": {&Info{Exists: true, ServerVersion: 160000, WALStatus: "lost"}, older, false, true, false},
	} {
		var s OnStandby
		s.judge(test.there, test.primary, test.copies, "drop it")
		if s.Wrong() != test.wrong || s.Usable != test.usable || (s.Fault.Text == "") != (s.Fault.Fix == nil) {
			t.Errorf("%s: wrong %t, %+v", name, s.Wrong(), s)
		}
	}
}
