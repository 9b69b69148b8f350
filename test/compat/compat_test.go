package main

import (
	"bytes"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestMain(m *testing.M) { testkit.Main(m) }

var update = flag.Bool("update", false, "write the committed corpora anew, without changing what they say")

// TestCorpora runs every committed corpus through the product, on real servers.
func TestCorpora(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	testkit.DependOn(t, "../..")
	all, err := loadAll("testdata", nil)
	must.OK(t, err)
	versions, err := os.ReadDir("versions")
	must.OK(t, err)
	for _, version := range versions {
		others, err := loadAll(filepath.Join("versions", version.Name()), nil)
		must.OK(t, err)
		for _, c := range others {
			c.name = version.Name() + "/" + c.name
		}
		all = append(all, others...)
	}
	ctx := testkit.Context(t)
	binary, err := testkit.BuildIn(ctx, t.TempDir(), "cmd/walpost")
	must.OK(t, err)
	s, err := startServers(ctx, 0, 2, t.Logf)
	must.OK(t, err)
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	var out bytes.Buffer
	failed, err := compareAll(ctx, &product{binary: binary, servers: s}, all, true, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	t.Logf("\n%s", &out)
	if failed > 0 {
		t.Errorf("%d corpora differ", failed)
	}
}

// TestRandomConfigurations runs a few of a fixed seed through Debezium and walpost,
// live.
func TestRandomConfigurations(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	ctx, dir := testkit.Context(t), t.TempDir()
	o := options{seed: 1, configs: 3, rows: 60, lanes: 2, shrink: true, log: t.Logf}
	var err error
	if o.binary, err = testkit.BuildIn(ctx, dir, "cmd/walpost"); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	failed, err := o.runDifferential(ctx, dir, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	t.Logf("\n%s", &out)
	if failed > 0 {
		t.Errorf("%d configurations differ", failed)
	}
}

// TestCorporaAreInOurForm: a file that is read and written is the same.
func TestCorporaAreInOurForm(t *testing.T) {
	t.Parallel()
	all, err := loadAll("testdata", nil)
	must.OK(t, err)
	for _, c := range all {
		if *update {
			must.OK(t, c.save("testdata"))
		}
		got, err := c.file()
		must.OK(t, err)
		want, err := os.ReadFile(filepath.Join("testdata", c.name+fileExt))
		must.OK(t, err)
		if !bytes.Equal(got, want) {
			t.Errorf("%s changes when it is written: go test -update writes it", c.name)
		}
	}
}

func TestFolderBecomesFile(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "one")
	must.OK(t, os.Mkdir(dir, 0o700))
	for name, content := range map[string]string{
		partTable: "-- a table\ncreate table t ();", partRows: "insert into t default values;\n",
		partConnector: `{"name":"one","config":{"transforms":"o","transforms.o.table.field.event.timestamp":"at"}}`,
		partOutcome:   `{"state":"RUNNING","records":2}`,
		// The second time is the clock's: the run's id was made 40 s before.
		partRecords: `{"topic":"t","partition":1,"offset":0,"timestamp":1000,"key":"/w==","headers":[["id",""],["n",null]],"value":null}
{"topic":"t","partition":0,"offset":0,"timestamp":1796183680000,"key":null,"headers":[["__debezium.context.runId","MDFhMjM0ZTMtNGNiNy03MjIyLThmODktN2E3M2NhZDJhYjNm"]],"value":"ew=="}
`,
	} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	all, err := loadAll(filepath.Dir(dir), []string{"one"})
	must.OK(t, err)
	got, err := all[0].file()
	must.OK(t, err)
	want := `-- table.sql --
-- a table
create table t ();
-- rows.sql --
insert into t default values;
-- connector.json --
{
  "name": "one",
  "config": {
    "transforms": "o",
    "transforms.o.table.field.event.timestamp": "at"
  }
}
-- outcome.json --
{
  "state": "RUNNING",
  "records": 2,
  "java": 17
}
-- records.jsonl --
{"topic":"t","partition":0,"key":null,"headers":[["__debezium.context.runId","00000000-0000-7000-8000-000000000000"]],"value":"{"}
{"topic":"t","partition":1,"timestamp":1000,"key":{"base64":"/w=="},"headers":[["id",""],["n",null]],"value":null}
`
	if string(got) != want {
		t.Errorf("file:\n%s\nwant:\n%s", got, want)
	}
	again, err := parseFile("one", got)
	must.OK(t, err)
	if diffs, _ := compare(all[0], &run{records: again.records}, false); len(diffs) != 1 || !strings.Contains(diffs[0].what, "not of the run") {
		t.Errorf("differences of the file: %v, want only the time that is the clock's", diffs)
	}
}

func TestBadFiles(t *testing.T) {
	t.Parallel()
	good := "-- table.sql --\n-- rows.sql --\n-- connector.json --\n{}\n-- outcome.json --\n{}\n-- records.jsonl --\n"
	if _, err := parseFile("x", []byte(good)); err != nil {
		t.Fatal(err)
	}
	for content, want := range map[string]string{
		"":                                     "no line -- table.sql --",
		"text\n" + good:                        "begins with",
		good + "-- rows.sql --\n":              "comes twice",
		good + "{}\n":                          "1 records, and outcome.json says 0",
		good + "{\"headers\":[[\"a\"]]}\n":     "pair of name and value",
		strings.Replace(good, "{}", "[]", 1):   "connector.json",
		strings.Replace(good, "{}\n-", "-", 1): "connector.json",
	} {
		if _, err := parseFile("x", []byte(content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
	if _, err := loadAll(t.TempDir(), nil); err == nil || !strings.Contains(err.Error(), "no corpus") {
		t.Errorf("an empty folder: %v", err)
	}
	if _, err := loadAll("testdata", []string{"nonsense"}); err == nil {
		t.Error("a corpus that is not there is found")
	}
}

func TestCommandLine(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{}, {"-golden", "x", "-swap"}, {"-swap", "-lanes", "0"}, {"-swap", "x"}, {"-nonsense"}, {"-seed", "1", "-rows", "-1"}} {
		if err := new(options).parse(args, io.Discard); err == nil {
			t.Errorf("%q is accepted", args)
		}
	}
	if err := new(options).parse([]string{"-seed", "1", "-random", "3", "-run", "0,2"}, io.Discard); err != nil {
		t.Error(err)
	}
}
