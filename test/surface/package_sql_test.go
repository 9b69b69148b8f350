package surface

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// TestPackageSQL fails if the SQL that the Python and Spring packages carry differs from the library's.
func TestPackageSQL(t *testing.T) {
	const notice = "-- Generated from outbox/sql. Do not edit.\n"
	// As in the Go library, the search path decides where the outbox is.
	outboxSQL, err := setup.OutboxScript(outbox.SchemaOptions{Table: "outbox_events"})
	must.OK(t, err)
	consumerSQL, err := setup.ConsumerScript()
	must.OK(t, err)
	for name, script := range map[string]string{"outbox.sql": outboxSQL, "consumer.sql": consumerSQL} {
		if strings.Contains(script, "${") {
			t.Errorf("%s contains ${, which begins a placeholder in Flyway and Liquibase", name)
		}
		for _, dir := range []string{"python/src/walpost/sql", "spring/src/main/resources/walpost"} {
			path := filepath.Join("../../clients", dir, name)
			if *update {
				must.OK(t, os.MkdirAll(filepath.Dir(path), 0o755))
				must.OK(t, os.WriteFile(path, []byte(notice+script), 0o644))
			}
			carried, err := os.ReadFile(path)
			must.OK(t, err)
			if string(carried) != notice+script {
				t.Errorf("%s is stale: run go test ./test/surface -run TestPackageSQL -update", path)
			}
		}
	}
}
