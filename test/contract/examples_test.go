package contract

import (
	"slices"
	"strings"
	"testing"
)

// example is a command line that follows docs/contract.md. The oracle runs it as
//
//	RUN write N START
//	RUN consume
//
// with DATABASE_URL, KAFKA_BROKERS, TOPIC and CONSUMER in the environment; see doc.go.
type example struct {
	name string
	// needs are programs that have to be on PATH. Without one of them the example
	// is skipped. A program that is there has to work: nothing else is excused.
	needs []string
	// dir is the example's folder, from the root of the repository. It is copied
	// to the cache of the test kit, under a name made of its content, and install
	// runs there, once. In install, run and env {home} is that copy, and {root} the checkout.
	dir     string
	only    []string // if set, the files and folders of dir that belong to the example
	install [][]string
	run     []string
	env     []string
	// goProgram is the package of an example in Go, which the test builds instead of installing dir.
	goProgram string
	// writeOnly is for an example that has no consumer of its own.
	writeOnly bool
	// checkout replaces this repository as the source of dir and {root}.
	checkout string
}

// usesPackage reports whether the named example uses outboxkafka, the Python package or the Spring starter.
func usesPackage(name string) bool {
	return usesRunner(name) || strings.HasPrefix(name, "Python") || strings.HasPrefix(name, "Spring")
}

// usesRunner reports whether the named example uses outboxkafka.
func usesRunner(name string) bool { return strings.HasPrefix(name, "Go ") }

// batched returns the example with batches of up to 100 records.
func (c command) batched() command {
	c.env = append(slices.Clone(c.env), "BATCH=100")
	return c
}

// forEachPackage checks each example of the packages in a subtest.
func forEachPackage(t *testing.T, check func(*testing.T, command)) {
	for _, e := range examples {
		if usesPackage(e.name) {
			t.Run(e.name, func(t *testing.T) {
				t.Parallel()
				check(t, e.prepare(t))
			})
		}
	}
}

// The examples in Go have a hand-written loop, or use package outboxkafka.
const (
	goLoop   = "test/contract/goexample"
	goRunner = "test/contract/testdata/gorunner"
)

// examples are all that the oracle runs. An installation is renamed when it is
// complete, so nothing in it may hold its own path: no Python venv, but "pip
// install --target {home}/packages" and PYTHONPATH={home}/packages.
var examples = []example{
	{
		name:      "Go",
		needs:     []string{"go"},
		goProgram: goLoop,
	},
	{name: "Go pgx", needs: []string{"go"}, goProgram: goRunner, env: []string{"DRIVER=pgx"}},
	{name: "Go SQL", needs: []string{"go"}, goProgram: goRunner, env: []string{"DRIVER=database/sql"}},
	{
		name:    "Java JDBC",
		needs:   []string{"java", "javac", "mvn"},
		dir:     "docs/examples/java",
		install: [][]string{{"mvn", "-q", "-B", "compile"}},
		run:     []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", "{home}/target/classes:{home}/target/lib/*", "example.jdbc.JdbcExample"},
	},
	springExample("Spring JDBC", "example.template.JdbcTemplateExample"),
	springExample("Spring JPA", "example.jpa.JpaExample"),
	pythonExample("Python psycopg", "{root}/docs/examples/python/psycopg_example.py"),
	pythonExample("Python SQLAlchemy", "{root}/docs/examples/python/sqlalchemy_example.py"),
	pythonExample("Python FastAPI", "{root}/docs/examples/python/fastapi_example.py"),
	pythonExample("Python Django", "{root}/docs/examples/python/django_example/manage.py"),
	{
		name:    "Node.js",
		needs:   []string{"node", "npm"},
		dir:     "docs/examples/node",
		install: [][]string{{"npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"}},
		run:     []string{"node", "{home}/example.js"},
	},
}
