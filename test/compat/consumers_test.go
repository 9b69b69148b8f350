package main

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/test/reading"
)

// TestConsumersReadCorporaAlike checks that Go and SQL agree on every golden record, and accept each one that has an id.
func TestConsumersReadCorporaAlike(t *testing.T) {
	t.Parallel()
	all, err := loadAll("testdata", nil)
	must.OK(t, err)
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	_, err = outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	must.OK(t, err)
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			for _, r := range c.records {
				var names []string
				var values [][]byte
				for _, h := range r.Headers {
					names = append(names, h.name)
					values = append(values, h.value)
				}
				if !reading.Compare(t, conn, r.Topic, r.Key, r.Value, names, values) && r.id() != "" {
					t.Errorf("consumers refuse %s", r.show())
				}
			}
		})
	}
}
