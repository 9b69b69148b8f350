package surface

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/surface"
	"github.com/walpost/walpost/outbox"
)

// TestMigrationFilesNeverChange pins names and bytes, because users' migration tools have recorded the numbers,
// and never apply a file again. A change to a table or a function is a new file after all released ones.
// The consumer's functions then move to that file, which changes the bytes of the file before it.
// Any other file may change only in what existing installations do not need, with an upgrade step in the changelog.
//
// outbox.FS numbers the files object by object, so a second step of the guard, the outbox or the counter
// would renumber the files after it, and fails here. Such a step needs FS to put it last.
func TestMigrationFilesNeverChange(t *testing.T) {
	t.Parallel()
	var entries []string
	for name, options := range map[string]outbox.SchemaOptions{
		"default":     {},
		"writing":     {Parts: outbox.Writing, Table: "sales.events", Payload: "json"},
		"consumption": {Parts: outbox.Consumption, Schema: "billing"},
		"text":        {Parts: outbox.Table, Payload: "text"},
		"bytea":       {Parts: outbox.Guard | outbox.Table, Payload: "bytea"},
	} {
		files, err := outbox.FS(options)
		must.OK(t, err)
		list, err := fs.ReadDir(files, ".")
		must.OK(t, err)
		for _, file := range list {
			text, err := fs.ReadFile(files, file.Name())
			must.OK(t, err)
			entries = append(entries, fmt.Sprintf("%s %s %x", name, file.Name(), sha256.Sum256(text)))
		}
	}
	surface.Keep(t, "testdata/migrations.txt", entries, *update)
}
