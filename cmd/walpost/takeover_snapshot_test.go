package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestTakeoverPlanOfSnapshot checks when the plan asks about the snapshot: for another server's offset, and for rows
// of another table that a snapshot would omit.
func TestTakeoverPlanOfSnapshot(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	r.exec("create schema walpost", "insert into other values (1)", "create table empty (id int primary key)")
	r.exec(checkpoint.Statements()...)
	r.slot("all_of_them", "create publication all_of_them for all tables")
	offset := func(lsn uint64) string {
		file := filepath.Join(t.TempDir(), "offsets.dat")
		must.OK(t, os.WriteFile(file, javaOffsets(`["orders",{"server":"app"}]`, fmt.Sprintf(`{"lsn_proc":%d,"lsn":%[1]d}`, lsn)), 0o600))
		return "--offset-file=" + file
	}
	own, foreign := offset(uint64(r.confirmed("all_of_them"))), offset(1<<50)
	connector := []string{
		"snapshot.mode", "initial", "table.include.list", "public.outbox,public.other", "transforms.outbox.predicate", "p", "predicates", "p",
		"predicates.p.type", "org.apache.kafka.connect.transforms.predicates.TopicNameMatches", "predicates.p.pattern", `app\.public\.outbox`,
	}
	snapshot := []string{foreign, "--snapshot=initial"}
	for name, test := range map[string]struct {
		keys, flags []string
		asks        bool
	}{
		"this server's offset":    {nil, []string{own}, false},
		"another server's offset": {nil, []string{foreign}, true},
		"no snapshot is wanted":   {nil, []string{foreign, "--snapshot=none"}, false},
		"rows are omitted":        {nil, snapshot, true},
		"the list excludes them":  {[]string{"snapshot.include.collection.list", "public.outbox"}, snapshot, false},
		"no_data excludes them":   {[]string{"snapshot.mode", "no_data"}, snapshot, false},
		"an empty table":          {[]string{"table.include.list", "public.outbox,public.empty"}, snapshot, false},
		"a heartbeat table":       {[]string{"heartbeat.action.query", "update other set id = id"}, snapshot, false},
		"a signal table":          {[]string{"signal.data.collection", "public.other"}, snapshot, false},
	} {
		got := execute(t, nil, append(r.connector("all_of_them", slices.Concat(connector, test.keys)...), test.flags...)...)
		if possible := got.code == 0 || got.code == 3; test.asks && got.code != 4 || !test.asks && !possible {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
