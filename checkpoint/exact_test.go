package checkpoint_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// exactAt is a checkpoint with exact offsets, and a last write below them.
func exactAt(lsn, offset int) checkpoint.Checkpoint {
	c := at(lsn, 0, offset)
	c.Exact = true
	c.Writes = map[checkpoint.Partition]checkpoint.Write{{Topic: "t"}: {Offset: int64(offset - 1), ProducerID: 7}}
	return c
}

// TestI13ExactOffsetsBelongToOnePosition checks what a successor finds after each change of an exact checkpoint.
func TestI13ExactOffsetsBelongToOnePosition(t *testing.T) {
	t.Parallel()
	save := func(c checkpoint.Checkpoint) func(*testing.T, string, *checkpoint.Store) {
		return func(t *testing.T, _ string, s *checkpoint.Store) { must.OK(t, s.Save(t.Context(), c, false)) }
	}
	run := func(sql string) func(*testing.T, string, *checkpoint.Store) {
		return func(t *testing.T, dsn string, _ *checkpoint.Store) { testkit.Exec(t, dsn, sql) }
	}
	release := func(t *testing.T, _ string, s *checkpoint.Store) {
		_, _, err := s.Release(t.Context(), []checkpoint.Group{{Topic: "t", All: true}}, 1)
		must.OK(t, err)
	}
	positionless := checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, KafkaCluster: "k", Exact: true}
	type step = func(*testing.T, string, *checkpoint.Store)
	for name, test := range map[string]struct {
		steps []step
		exact bool
	}{
		"no change":                        {nil, true},
		"a save without a position":        {[]step{save(positionless)}, true},
		"a save that is not exact":         {[]step{save(at(0x200, 0, 20)), save(positionless)}, false},
		"a command moves the position":     {[]step{run("update walpost.checkpoint set lsn = '0/200'")}, false},
		"an older build claims":            {[]step{run("update walpost.checkpoint set epoch = epoch + 1")}, false},
		"a release":                        {[]step{release}, false},
		"the save after a release":         {[]step{release, save(exactAt(0x200, 20))}, false},
		"the second save after one":        {[]step{release, save(exactAt(0x200, 20)), save(exactAt(0x300, 30))}, true},
		"a save while events are released": {[]step{run("update walpost.checkpoint set releasing = '{1}'"), save(exactAt(0x200, 20))}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn, s, successor := twoStores(t)
			claim(t, s, "first")
			must.OK(t, s.Save(t.Context(), exactAt(0x100, 10), false))
			for _, step := range test.steps {
				step(t, dsn, s)
			}
			c, err := successor.Claim(t.Context(), checkpoint.Checkpoint{}, "second")
			must.OK(t, err)
			if exact := c.IsExactIn(c.Epoch - 1); exact != test.exact {
				t.Errorf("exact = %t, want %t", exact, test.exact)
			}
		})
	}
}

// TestLastWriteBelongsToOneOffset checks that a write is void once something else has moved its offset.
func TestLastWriteBelongsToOneOffset(t *testing.T) {
	t.Parallel()
	dsn, s, _ := twoStores(t)
	claim(t, s, "first")
	want := exactAt(0x100, 10)
	must.OK(t, s.Save(t.Context(), want, false))
	if diff := cmp.Diff(want.Writes, load(t, s).Writes); diff != "" {
		t.Errorf("writes (-want +got):\n%s", diff)
	}
	testkit.Exec(t, dsn, "update walpost.checkpoint_offset set log_offset = 20")
	if writes := load(t, s).Writes; len(writes) > 0 {
		t.Errorf("writes of another offset: %v", writes)
	}
}
