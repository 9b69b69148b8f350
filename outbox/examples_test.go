package outbox_test

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// TestExamples runs the examples on a database and compares what they print with
// their comments. They share it, and the standard output, so they run in order.
func TestExamples(t *testing.T) {
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, "create table orders (id text primary key, version bigint)", "create table invoices (order_id text, version bigint)")
	db = testkit.Connect(t, dsn)
	source, err := os.ReadFile("example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	stdout := os.Stdout
	defer func() { os.Stdout = stdout }()
	run := []string{}
	for _, e := range []struct {
		name string
		f    func()
	}{
		{"Migrate", ExampleMigrate}, {"SQL", ExampleSQL}, {"Statements", ExampleStatements}, {"FS", ExampleFS},
		{"RunTx", ExampleRunTx}, {"Writer_Write", ExampleWriter_Write}, {"Writer_WriteSQL", ExampleWriter_WriteSQL},
		{"Writer_Copy", ExampleWriter_Copy}, {"NextVersions", ExampleNextVersions}, {"DeriveID", ExampleDeriveID},
		{"BeginWith", ExampleBeginWith}, {"Parse", ExampleParse}, {"Consumer_Process", ExampleConsumer_Process},
		{"Consumer_ProcessTx", ExampleConsumer_ProcessTx}, {"Consumer_ProcessBatch", ExampleConsumer_ProcessBatch},
		{"Consumer_Resume", ExampleConsumer_Resume}, {"Consumer_Discard", ExampleConsumer_Discard},
		{"Consumer_Sweep", ExampleConsumer_Sweep}, {"Consumer_Stats", ExampleConsumer_Stats}, {"On", ExampleOn},
	} {
		run = append(run, e.name)
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		os.Stdout = w
		e.f()
		os.Stdout = stdout
		w.Close()
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		_, body, _ := strings.Cut(string(source), "func Example"+e.name+"() {\n")
		body, _, _ = strings.Cut(body, "\n}\n")
		_, want, _ := strings.Cut(body, "// Prints:\n")
		trim := func(s string) (lines []string) {
			for line := range strings.Lines(s) {
				lines = append(lines, strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), "//")))
			}
			return lines
		}
		if got, want := trim(string(b)), trim(want); !slices.Equal(got, want) {
			t.Errorf("%s prints %q, want %q", e.name, got, want)
		}
	}
	if got := strings.Count(string(source), "\nfunc Example"); got != len(run) {
		t.Errorf("%d examples, %d of them run", got, len(run))
	}
}
