// Package test holds what concerns the repository as a whole: who may import
// whom, and the suites in its subfolders.
package test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/walpost/walpost/"

// mayImport says which of our packages a package may import. A package that is
// not listed fails the test: what it may import has to be decided.
var mayImport = map[string][]string{
	"decoder":                {},
	"checkpoint":             {"internal/gapkind", "internal/logging", "internal/pg", "internal/failpoint", "internal/shell"},
	"slot":                   {"internal/pg", "internal/retry", "internal/failpoint", "internal/overwrite", "internal/shell"},
	"sink":                   {"internal/kafkafacts", "internal/kafkawire", "internal/retry", "internal/failpoint", "internal/overwrite", "internal/socket", "internal/responsecheck", "internal/shell"},
	"sink/sinktest":          {"sink"},
	"internal/event":         {"decoder"},
	"internal/mapping":       {"slot", "internal/config", "internal/event", "internal/lazyregexp", "internal/pg"},
	"internal/route":         {"decoder", "internal/event", "sink"},
	"internal/gapkind":       {},
	"internal/ctxlock":       {},
	"internal/continuity":    {"slot", "checkpoint", "internal/ctxlock", "internal/gapkind"},
	"internal/backfill":      {"slot", "sink", "checkpoint", "internal/continuity", "internal/ctxlock", "internal/gapkind", "internal/pg", "internal/retry", "internal/shell"},
	"internal/relay":         {"internal/quarantine", "checkpoint", "decoder", "internal/backfill", "internal/continuity", "internal/ctxlock", "internal/event", "internal/failpoint", "internal/health", "internal/pg", "internal/retry", "internal/route", "sink", "slot"},
	"internal/quarantine":    {"checkpoint", "decoder", "internal/continuity", "internal/event", "internal/failpoint", "internal/health", "internal/retry", "internal/route", "sink", "slot"},
	"internal/replay":        {"internal/quarantine", "slot", "decoder", "sink", "checkpoint", "internal/event", "internal/route", "internal/rows", "internal/retry"},
	"internal/selection":     {"slot", "internal/pg"},
	"internal/guard":         {"slot", "checkpoint", "internal/pg"},
	"internal/poll":          {"slot", "checkpoint", "internal/pg", "internal/shell"},
	"internal/retention":     {"slot", "checkpoint", "internal/pg", "internal/retry", "internal/shell"},
	"internal/verify":        {"internal/quarantine", "slot", "sink", "checkpoint", "internal/event", "internal/retention", "internal/route", "internal/rows", "internal/pg", "internal/socket", "outbox"},
	"internal/metrics":       {"slot", "sink", "internal/logging", "internal/singleflight"},
	"internal/admin":         {"checkpoint", "internal/cli", "internal/health", "internal/logging", "internal/metrics", "internal/relay", "internal/singleflight", "sink", "slot"},
	"outbox":                 {},
	"outbox/outboxkafka":     {"outbox"},
	"outbox/outboxotel":      {"outbox"},
	"outbox/outboxprom":      {"outbox"},
	"outbox/outboxtest":      {"outbox"},
	"internal/setup":         {"outbox", "checkpoint", "slot", "internal/pg", "internal/poll", "internal/shell"},
	"internal/config":        {"internal/pg", "internal/keystore", "internal/lazyregexp", "internal/smallfile"},
	"internal/cloudlogin":    {"internal/config", "internal/logging", "internal/retry"},
	"internal/keystore":      {},
	"internal/kafkafacts":    {},
	"internal/kafkawire":     {},
	"internal/responsecheck": {},
	"internal/drill":         {"checkpoint", "outbox", "outbox/outboxkafka", "slot", "internal/pg", "internal/retry", "internal/setup", "internal/judge"},
	"internal/judge":         {},
	"internal/health":        {"checkpoint", "internal/guard", "internal/kafkafacts", "internal/pg", "internal/retention", "internal/shell", "sink", "slot"},
	"internal/cli":           {"internal/logging"},
	"internal/lazyregexp":    {},
	"internal/logging":       {},
	"internal/retry":         {},
	"internal/singleflight":  {},
	"internal/failpoint":     {},
	"internal/pg":            {"internal/keystore", "internal/smallfile", "internal/socket"},
	"internal/smallfile":     {},
	"internal/overwrite":     {},
	"internal/shell":         {},
	"internal/socket":        {},
	"internal/rows": {
		"internal/quarantine", "checkpoint", "decoder", "internal/config", "internal/event", "internal/mapping", "internal/pg", "internal/relay", "internal/route", "internal/selection", "sink", "slot",
	},
	"internal/snapshot": {
		"checkpoint", "internal/backfill", "internal/config", "internal/pg", "internal/relay", "internal/rows", "internal/shell", "sink", "slot",
	},
	"internal/topology": {
		"checkpoint", "decoder", "internal/config", "internal/pg", "internal/poll", "internal/relay", "internal/rows", "sink", "slot",
	},
	"internal/cleanup": {
		"internal/admin", "internal/config", "internal/mapping", "internal/metrics", "internal/pg", "internal/relay", "internal/retention", "internal/route", "internal/rows",
		"internal/topology", "sink", "slot",
	},
	"internal/tablecheck": {
		"internal/config", "internal/event", "internal/mapping", "internal/pg", "internal/relay", "internal/route", "internal/rows", "slot",
	},
	"internal/heartbeat": {
		"internal/pg",
	},
	"internal/ops": {
		"checkpoint", "decoder", "internal/admin", "internal/backfill", "internal/cleanup", "internal/cli", "internal/config", "internal/continuity",
		"internal/debezium", "internal/debezium/connectorconfig", "internal/debezium/start", "internal/debezium/takeover", "internal/event", "internal/gapkind", "internal/guard",
		"internal/health", "internal/logging", "internal/pg", "internal/quarantine", "internal/relay", "internal/replay", "internal/retention",
		"internal/retry", "internal/route", "internal/rows", "internal/selection", "internal/setup", "internal/shell", "internal/snapshot", "internal/status",
		"internal/tablecheck", "internal/topology", "internal/verify", "internal/wire", "sink", "slot",
	},
	"internal/status": {"checkpoint", "decoder", "internal/admin", "internal/cli", "internal/config", "internal/guard", "internal/health", "internal/logging", "internal/pg", "internal/poll", "internal/relay", "internal/retry", "internal/rows", "internal/setup", "internal/topology", "internal/verify", "internal/wire", "sink", "slot"},
	"internal/page":   {"checkpoint", "internal/admin", "internal/cli", "internal/guard", "internal/health", "internal/logging", "internal/pg", "internal/singleflight", "internal/status", "internal/wire"},
	"internal/wire": {
		"internal/setup", "checkpoint", "internal/admin", "internal/cleanup", "internal/cloudlogin", "internal/config", "internal/event", "internal/guard",
		"internal/heartbeat", "internal/metrics", "internal/pg", "internal/poll", "internal/quarantine", "internal/relay", "internal/retention", "internal/route", "internal/rows",
		"internal/shell", "internal/smallfile", "internal/snapshot", "internal/socket", "internal/tablecheck", "internal/topology", "internal/verify", "sink", "slot",
	},
	"internal/check": {
		"checkpoint", "decoder", "internal/config", "internal/health", "internal/kafkafacts", "internal/pg", "internal/poll", "internal/relay", "internal/route",
		"internal/rows", "internal/selection", "internal/setup", "internal/tablecheck", "internal/topology", "internal/wire", "sink", "slot", "internal/debezium",
		"internal/debezium/connectorconfig", "internal/debezium/kafkaconnect", "internal/debezium/registry", "internal/debezium/start", "internal/debezium/transform",
	},
	"internal/debezium": {
		"decoder", "slot", "sink", "internal/route", "internal/pg", "internal/retry", "internal/selection",
		"internal/debezium/catalog", "internal/debezium/column", "internal/debezium/kafkaconnect", "internal/debezium/connectorconfig",
		"internal/debezium/registry", "internal/debezium/router", "internal/debezium/start", "internal/debezium/transform",
	},
	"internal/debezium/catalog":      {"internal/debezium/column"},
	"internal/debezium/column":       {"internal/debezium/kafkaconnect"},
	"internal/debezium/kafkaconnect": {},
	"internal/debezium/connectorconfig": {
		"internal/lazyregexp", "internal/smallfile", "internal/config", "internal/debezium/column", "internal/debezium/javaregex", "internal/debezium/router", "internal/debezium/transform",
	},
	"internal/debezium/expand":    {"internal/debezium/kafkaconnect"},
	"internal/debezium/javaregex": {},
	"internal/debezium/offsets":   {},
	"internal/debezium/registry":  {"internal/debezium/kafkaconnect", "internal/keystore", "internal/smallfile"},
	"internal/debezium/router": {
		"decoder", "sink", "internal/event", "internal/route",
		"internal/debezium/column", "internal/debezium/kafkaconnect", "internal/debezium/expand", "internal/debezium/javaregex", "internal/debezium/transform",
	},
	"internal/debezium/start":     {"slot", "internal/pg", "internal/selection", "internal/debezium/connectorconfig", "internal/debezium/javaregex", "internal/debezium/router", "internal/debezium/transform"},
	"internal/debezium/transform": {"internal/debezium/kafkaconnect", "internal/debezium/javaregex"},
	"internal/debezium/takeover": {
		"slot", "checkpoint", "internal/pg", "internal/retry", "internal/shell",
		"internal/debezium/connectorconfig", "internal/debezium/offsets", "internal/debezium/start",
	},
}

// onlyIn says which packages may use a library (by import path prefix).
var onlyIn = []struct {
	library string
	why     string
	allowed []string
}{
	{"github.com/segmentio/kafka-go", "the sink is the relay's only user of the Kafka client", []string{"sink", "outbox/outboxkafka", "internal/drill", "internal/kafkawire", "internal/responsecheck"}},
	{"github.com/jackc/pglogrepl", "the replication protocol is the slot's; the others use its LSN type",
		[]string{"internal/status", "slot", "decoder", "checkpoint", "internal/poll", "internal/event", "internal/relay", "internal/quarantine", "internal/continuity", "internal/backfill", "internal/guard", "internal/admin", "internal/setup", "internal/debezium/offsets", "internal/debezium/takeover", "internal/wire", "internal/rows", "internal/topology", "internal/ops", "cmd/walpost"}},
	{"github.com/jackc/pgx/v5", "only these packages run SQL; the relay's loop and the sink do not",
		[]string{
			"internal/status", "slot", "checkpoint", "internal/pg", "internal/poll", "internal/setup", "internal/wire", "internal/replay", "internal/retention", "internal/verify", "internal/guard", "internal/rows", "internal/snapshot", "internal/topology", "internal/cleanup", "internal/tablecheck", "internal/heartbeat", "internal/ops", "cmd/walpost",
			"internal/debezium", "internal/debezium/catalog", "internal/debezium/start", "internal/debezium/takeover",
			"outbox", "outbox/outboxtest", "outbox/outboxkafka", "outbox/outboxotel", "internal/drill", "internal/mapping", "internal/check", "internal/selection",
		}},
	{"github.com/prometheus/", "metrics are named in one place", []string{"internal/metrics", "internal/admin", "outbox/outboxprom"}},
	{"github.com/spf13/", "the command line", []string{"cmd/walpost", "internal/config", "internal/cli"}},
	{"go.yaml.in/yaml", "walpost's own file is read in one place, a connector's in another", []string{"internal/config", "internal/debezium/connectorconfig"}},
	{"github.com/aws/", "one package links the cloud vendors' libraries", []string{"internal/cloudlogin"}},
	{"github.com/Azure/", "one package links the cloud vendors' libraries", []string{"internal/cloudlogin"}},
	{"cloud.google.com/", "one package links the cloud vendors' libraries", []string{"internal/cloudlogin"}},
	{"net/http", "the admin listener, and requests to Kafka Connect, a schema registry or a token service", []string{"internal/page", "internal/status", "internal/cloudlogin", "internal/admin", "internal/metrics", "internal/debezium/registry", "internal/ops"}},
}

// pure packages do no I/O themselves. internal/route takes only the type of a record from sink.
var pure = []string{
	"decoder", "internal/event", "internal/route", "internal/debezium/column", "internal/debezium/kafkaconnect",
	"internal/debezium/expand", "internal/debezium/javaregex", "internal/debezium/transform",
}

// testOnly modules never reach the product's binary.
var testOnly = []string{
	"github.com/twmb/franz-go", "github.com/testcontainers/", "github.com/docker/", "github.com/moby/",
	"go.uber.org/goleak", "github.com/hamba/avro", "github.com/google/go-cmp", "github.com/stretchr/", "github.com/ulikunitz/xz",
	modulePath + "internal/testkit", modulePath + "sink/sinktest", "testing",
}

type pkg struct {
	ImportPath   string
	Imports      []string
	TestImports  []string
	XTestImports []string
}

// list runs go list and returns what it prints.
func list(t *testing.T, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Imports,TestImports,XTestImports"}, args...)...)
	cmd.Dir = ".."
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %v\n%s", err, exit.Stderr)
		}
		t.Fatal(err)
	}
	var pkgs []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}

// free packages may import what they like: programs and test code.
func free(name string) bool {
	return strings.HasPrefix(name, "cmd/") || strings.HasPrefix(name, "test") || name == "deploy" || strings.HasPrefix(name, "internal/testkit") || name == "outbox/internal/testkit" ||
		strings.HasPrefix(name, "internal/demo") || strings.HasPrefix(name, "docs/examples")
}

func TestImports(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, p := range list(t, "./...", modulePath+"outbox/...") { // the packages below outbox are modules of their own
		name := strings.TrimPrefix(p.ImportPath, modulePath)
		seen[name] = true
		allowed, listed := mayImport[name]
		if !listed && !free(name) {
			t.Errorf("%s is not in the import table: decide what it may import", name)
		}
		for _, ours := range allowed {
			if !slices.Contains(p.Imports, modulePath+ours) {
				t.Errorf("%s does not import %s: take it out of the import table", name, ours)
			}
		}
		for _, imported := range p.Imports {
			if ours, ok := strings.CutPrefix(imported, modulePath); ok && listed && !slices.Contains(allowed, ours) {
				t.Errorf("%s imports %s; it may import %v", name, ours, allowed)
			}
			for _, rule := range onlyIn {
				if strings.HasPrefix(imported, rule.library) && !slices.Contains(rule.allowed, name) && (!free(name) || name == "cmd/walpost") {
					t.Errorf("%s imports %s: %s", name, imported, rule.why)
				}
			}
			if slices.Contains(pure, name) && slices.Contains([]string{"net", "os", "io/fs", "go.uber.org/zap"}, imported) {
				t.Errorf("%s imports %s; it must stay pure", name, imported)
			}
		}
	}
	for name := range mayImport {
		if !seen[name] {
			t.Errorf("%s is in the import table and does not exist", name)
		}
	}
}

// TestOutboxStandsAlone: the tests of the modules for services import no other of our modules. A
// service that runs "go mod tidy" would get that one, too, with everything that it needs.
func TestOutboxStandsAlone(t *testing.T) {
	t.Parallel()
	for _, p := range list(t, modulePath+"outbox/...") {
		for _, imported := range slices.Concat(p.TestImports, p.XTestImports) {
			if strings.HasPrefix(imported, modulePath) && !strings.HasPrefix(imported, modulePath+"outbox") {
				t.Errorf("a test of %s imports %s", p.ImportPath, imported)
			}
		}
	}
}

func TestBinaryHasNoTestModules(t *testing.T) {
	t.Parallel()
	for _, p := range list(t, "-deps", "./cmd/walpost") {
		for _, module := range testOnly {
			if p.ImportPath == module || strings.HasPrefix(p.ImportPath, strings.TrimSuffix(module, "/")+"/") {
				t.Errorf("the binary contains %s", p.ImportPath)
			}
		}
	}
}

// TestBinaryExecutesNoTemplates: a template calls methods by name, so the linker has to keep every exported
// method of every type. That adds over 4 MB to the binary, and as much to the relay's resident memory.
func TestBinaryExecutesNoTemplates(t *testing.T) {
	t.Parallel()
	for _, p := range list(t, "-deps", "./cmd/walpost") {
		if p.ImportPath == "github.com/spf13/cobra" { // only its Set...Template methods reach the package
			continue
		}
		for _, imported := range p.Imports {
			if imported == "text/template" || imported == "html/template" {
				t.Errorf("%s imports %s, which keeps the linker from removing unused methods", p.ImportPath, imported)
			}
		}
	}
}

// sqlCalls are the functions and methods that send a statement to PostgreSQL.
var sqlCalls = []string{
	"Exec", "ExecParams", "ExecPrepared", "ExecBatch", "Query", "QueryRow", "SendBatch", "CopyFrom", "CopyTo", "Prepare", "BeginTx", "BeginFunc",
	"Inquire", "InquireRow", "InTransaction",
}

// TestCommandsAndWireRunNoSQL: cmd/walpost is for flags, help and printing, and internal/wire for construction.
func TestCommandsAndWireRunNoSQL(t *testing.T) {
	t.Parallel()
	files := token.NewFileSet()
	for _, dir := range []string{"cmd/walpost", "internal/wire"} {
		names, err := filepath.Glob(filepath.Join("..", dir, "*.go"))
		if err != nil || len(names) == 0 {
			t.Fatalf("no files in %s: %v", dir, err)
		}
		for _, name := range names {
			base := filepath.Base(name)
			if strings.HasSuffix(base, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				call, ok := node.(*ast.CallExpr)
				if !ok || len(call.Args) < 2 { // each takes a context and more
					continue
				}
				if f, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(sqlCalls, f.Sel.Name) {
					t.Errorf("%s: %s runs SQL: move it to internal/ops, or to the package whose job it is", files.Position(call.Pos()), f.Sel.Name)
				}
			}
		}
	}
}
