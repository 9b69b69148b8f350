package replaycmd

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func TestResumedRunKeepsItsUnreadTables(t *testing.T) {
	t.Parallel()
	a, b := &catalog.Definition{Table: catalog.Table{Schema: "a", Name: "outbox"}}, &catalog.Definition{Table: catalog.Table{Schema: "b", Name: "outbox"}}
	set := tables.Set{{Name: a.Table, Definition: a, State: tables.Unfit}, {Name: b.Table, Definition: b}}
	var begun, resumed Selection
	begun.keepReadable(set)
	stored, err := json.Marshal(begun)
	must.OK(t, err)
	must.OK(t, json.Unmarshal(stored, &resumed))
	set[0].State = tables.Current
	if read := resumed.keepReadable(set); !slices.Equal(read, []*catalog.Definition{b}) || !slices.Equal(resumed.Unread, []string{"a.outbox"}) {
		t.Errorf("reads %v, and reports %v", read, resumed.Unread)
	}
}
