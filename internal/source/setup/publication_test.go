package setup

import (
	"errors"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func TestInitAddsOnlyARecreatedTable(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change string
		want   error
	}{
		"recreated":          {"drop schema public cascade; create schema public; " + outboxTable, nil},
		"removed on purpose": {"alter publication p drop table outbox_events", catalog.ErrPublication},
		"swapped":            {"alter table outbox_events rename to archive; create table outbox_events (like archive)", catalog.ErrPublication},
		"deletes published":  {"alter publication p set (publish = 'insert, delete'); drop table outbox_events; " + outboxTable, catalog.ErrPublication},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, 0)
			d := options(testkit.Unique("recreated"))
			d.Publication = "p"
			d.Checkpoint = true
			s.install(d)
			s.exec(tc.change)
			_, err := Install(t.Context(), s.config, d)
			_, unpublished := catalog.CheckPublication(t.Context(), s.db, "p", outboxEvents)
			if !errors.Is(err, tc.want) || !errors.Is(unpublished, tc.want) {
				t.Fatalf("init returns %v, and the check afterwards %v; want %v", err, unpublished, tc.want)
			}
			if tc.want == nil {
				_, err = Install(t.Context(), s.config, d)
				must.OK(t, err)
			}
		})
	}
}
