package contract

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// TestDocumentShowsTheOutbox: docs/reference/event-formats.md has the columns of the table that is created.
func TestDocumentShowsTheOutbox(t *testing.T) {
	t.Parallel()
	content, err := os.ReadFile(filepath.Join(root, "docs", "reference", "event-formats.md"))
	must.OK(t, err)
	sql, err := outbox.SQL(outbox.SchemaOptions{})
	must.OK(t, err)
	sql, page := strings.ReplaceAll(sql, `"`, ""), strings.ReplaceAll(string(content), `"`, "")
	_, rest, found := strings.Cut(sql, "create table outbox_events (")
	columns, _, ended := strings.Cut(rest, ",\n  check (")
	if !found || !ended {
		t.Fatalf("no outbox in the package's SQL:\n%s", sql)
	}
	if want := "create table outbox_events (" + columns + "\n);\n"; !strings.Contains(page, want) {
		t.Errorf("docs/reference/event-formats.md shows another outbox than is made:\n%s", want)
	}
}
