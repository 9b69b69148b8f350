package main

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/testkit"
)

// The parts of -packages.
const (
	partPython = "python"
	partSpring = "spring"
	partGo     = "go"
)

// framework has the programs that -packages compares. Its example follows test/contract/doc.go.
type framework struct {
	name                  string
	warmUp                int
	example, peer, writer exampleProgram
	baseline              *exampleProgram // the example of the baseline commit, if that has one
}

// batched returns the example with batches of 100.
func (f framework) batched() exampleProgram {
	return exampleProgram{f.example.command, append(slices.Clone(f.example.env), "BATCH=100")}
}

type exampleProgram struct {
	command []string
	env     []string
}

// exampleSources are the checkout and an extract of the baseline commit.
type exampleSources struct{ checkout, baseline string }

// buildFrameworks installs the examples of the selected parts.
func (r *rig) buildFrameworks(ctx context.Context) (frameworks []framework, err error) {
	benchDir, err := goList(ctx, "test/bench")
	if err != nil {
		return nil, err
	}
	from := exampleSources{checkout: filepath.Join(benchDir, "../.."), baseline: filepath.Join(r.dir.Path, "baseline")}
	if err := testkit.ExtractCommit(ctx, from.baseline, testkit.BaselineCommit); err != nil {
		return nil, err
	}
	builders := map[string]func(context.Context, exampleSources) ([]framework, error){
		partPython: r.buildPython, partSpring: r.buildSpring, partGo: r.buildGo,
	}
	for _, part := range r.opt.only {
		built, err := builders[part](ctx, from)
		if err != nil {
			return nil, fmt.Errorf("build the %s examples: %w", part, err)
		}
		frameworks = append(frameworks, built...)
	}
	r.say("the examples are built")
	return frameworks, nil
}

// exampleEnv names the servers, the group and the topics as test/contract does, and the database also as Spring does.
func (r *rig) exampleEnv(dsn, group string, topics ...string) []string {
	server, _ := url.Parse(dsn) // the test kit has written it
	return []string{
		"DATABASE_URL=" + dsn, "KAFKA_BROKERS=" + strings.Join(r.cluster.Addr(), ","), "TOPIC=" + strings.Join(topics, ","), "CONSUMER=" + group,
		"SPRING_DATASOURCE_URL=jdbc:postgresql://" + server.Host + server.RequestURI(), "SPRING_DATASOURCE_USERNAME=" + server.User.Username(),
	}
}

func (r *rig) buildPython(ctx context.Context, from exampleSources) (frameworks []framework, err error) {
	const examples = "docs/examples/python"
	venv := filepath.Join(r.dir.Path, "venv")
	python := filepath.Join(venv, "bin/python")
	for _, line := range [][]string{
		{"python3", "-m", "venv", venv},
		{python, "-m", "pip", "install", "-q", "-r", examples + "/requirements.txt"},
	} {
		if err := runIn(ctx, from.checkout, line[0], line[1:]...); err != nil {
			return nil, err
		}
	}
	program := func(tree, script, argument string) exampleProgram {
		path := fmt.Sprintf("PYTHONPATH=%[1]s/clients/python/src:%[1]s/%[2]s:%[1]s/%[2]s/django_example", tree, examples)
		return exampleProgram{[]string{python, filepath.Join(tree, script), argument}, []string{path, "DJANGO_SETTINGS_MODULE=settings"}}
	}
	for _, name := range []string{"psycopg", "SQLAlchemy", "FastAPI", "Django"} {
		kind := strings.ToLower(name)
		script := examples + "/" + kind + "_example.py"
		if name == "Django" {
			script = examples + "/django_example/manage.py"
		}
		f := framework{
			name:    name,
			warmUp:  min(r.opt.warmUp, r.opt.events), // Python has no compiler to warm up
			example: program(from.checkout, script, "consume"),
			peer:    program(from.checkout, "test/bench/testdata/python/peer.py", kind),
			writer:  program(from.checkout, "test/bench/testdata/python/writer.py", kind),
		}
		if _, err := os.Stat(filepath.Join(from.baseline, script)); err == nil {
			baseline := program(from.baseline, script, "consume")
			f.baseline = &baseline
		}
		frameworks = append(frameworks, f)
	}
	return frameworks, nil
}

func (r *rig) buildSpring(ctx context.Context, from exampleSources) ([]framework, error) {
	java, err := exec.LookPath("java")
	if err != nil {
		return nil, err
	}
	for tree, project := range map[string]string{from.checkout: ":walpost-spring-bench", from.baseline: ":walpost-spring-example"} {
		err := runIn(ctx, tree, filepath.Join(from.checkout, ".ci/with-java"),
			"mvn", "-B", "-q", "-f", ".ci/java.xml", "--projects", project, "--also-make", "-Dmaven.test.skip", "package")
		if err != nil {
			return nil, err
		}
	}
	program := func(tree, class, argument string) exampleProgram {
		path := fmt.Sprintf("%[1]s/test/bench/testdata/spring/target/classes:%[1]s/%[2]s/classes:%[1]s/%[2]s/lib/*", tree, "docs/examples/java/spring/target")
		return exampleProgram{command: []string{java, "-cp", path, class, argument}}
	}
	describe := func(name, kind, class string) framework {
		baseline := program(from.baseline, class, "consume")
		return framework{
			name: name, warmUp: r.opt.warmUp, example: program(from.checkout, class, "consume"), baseline: &baseline,
			peer: program(from.checkout, "bench.Peer", kind), writer: program(from.checkout, "bench.Writer", kind),
		}
	}
	return []framework{
		describe("Spring JDBC", "jdbc", "example.template.JdbcTemplateExample"),
		describe("Spring JPA", "jpa", "example.jpa.JpaExample"),
	}, nil
}

func (r *rig) buildGo(ctx context.Context, _ exampleSources) ([]framework, error) {
	path, err := testkit.BuildIn(ctx, r.dir.Path, "test/bench/deposits")
	program := func(argument string) exampleProgram { return exampleProgram{command: []string{path, argument}} }
	return []framework{{
		name: "Go", warmUp: min(r.opt.warmUp, r.opt.events), example: program("consume"), peer: program("peer"), writer: program("write"),
	}}, err
}

// runIn runs a build tool in a directory, with the caller's environment.
func runIn(ctx context.Context, dir, path string, args ...string) error {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
