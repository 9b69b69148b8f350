package main

import (
	"context"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/testkit"
)

// copiedLoopsCommit is the last commit whose Python and Spring examples have their own loops.
const copiedLoopsCommit = "7e85a114"

// The parts of -packages.
const (
	partPython = "python"
	partSpring = "spring"
)

// framework is one example, and what it is compared with.
type framework struct {
	name      string
	warmUp    int
	consumers []exampleConsumer
}

// exampleConsumer is a command line that applies the deposits. Except for a handler alone, it follows test/contract/doc.go.
type exampleConsumer struct {
	name    string
	command []string
	env     []string
}

// exampleSources are the checkout and an extract of copiedLoopsCommit.
type exampleSources struct{ checkout, copied string }

// buildFrameworks installs the examples of the selected parts.
func (r *rig) buildFrameworks(ctx context.Context) (frameworks []framework, err error) {
	benchDir, err := goList(ctx, "test/bench")
	if err != nil {
		return nil, err
	}
	from := exampleSources{checkout: filepath.Join(benchDir, "../.."), copied: filepath.Join(r.dir.Path, "copied")}
	if err := testkit.ExtractCommit(ctx, from.copied, copiedLoopsCommit); err != nil {
		return nil, err
	}
	builders := map[string]func(context.Context, exampleSources) ([]framework, error){partPython: r.buildPython, partSpring: r.buildSpring}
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

// exampleEnv names the servers as test/contract does.
func (r *rig) exampleEnv() []string {
	return []string{"DATABASE_URL=" + r.pg.DSN(database), "KAFKA_BROKERS=" + strings.Join(r.cluster.Addr(), ",")}
}

// handlerArgs are the first arguments of a program that runs a handler alone.
func handlerArgs(framework string) []string {
	return []string{framework, strconv.Itoa(depositAccounts)}
}

func (r *rig) buildPython(ctx context.Context, from exampleSources) ([]framework, error) {
	const examples = "docs/examples/python"
	venv := filepath.Join(r.dir.Path, "venv")
	python := filepath.Join(venv, "bin/python")
	for _, line := range [][]string{
		{"python3", "-m", "venv", venv},
		// The copied loop of psycopg needs the pool.
		{python, "-m", "pip", "install", "-q", "-r", examples + "/requirements.txt", "psycopg-pool", "./clients/python"},
	} {
		if err := runIn(ctx, from.checkout, line[0], line[1:]...); err != nil {
			return nil, err
		}
	}
	current := filepath.Join(from.checkout, examples)
	handler := func(kind string) exampleConsumer {
		return exampleConsumer{
			byHandler, append([]string{python, filepath.Join(from.checkout, "test/bench/testdata/handler_alone.py")}, handlerArgs(kind)...),
			append(r.exampleEnv(), "PYTHONPATH="+current+":"+filepath.Join(current, "django_example"), "DJANGO_SETTINGS_MODULE=settings"),
		}
	}
	consumer := func(name, tree, script string) exampleConsumer {
		return exampleConsumer{name, []string{python, filepath.Join(tree, examples, script), "consume"}, r.exampleEnv()}
	}
	withLoop := func(kind string) []exampleConsumer {
		script := kind + "_example.py"
		return []exampleConsumer{handler(kind), consumer(byPackage, from.checkout, script), consumer(byCopiedLoop, from.copied, script)}
	}
	warmUp := min(r.opt.warmUp, r.opt.events) // Python has no compiler to warm up
	return []framework{
		{"psycopg", warmUp, withLoop("psycopg")},
		{"SQLAlchemy", warmUp, withLoop("sqlalchemy")},
		{"Django", warmUp, []exampleConsumer{handler("django"), consumer(byPackage, from.checkout, "django_example/manage.py")}},
	}, nil
}

func (r *rig) buildSpring(ctx context.Context, from exampleSources) ([]framework, error) {
	java, err := exec.LookPath("java")
	if err != nil {
		return nil, err
	}
	server, err := url.Parse(r.pg.DSN(database))
	if err != nil {
		return nil, err
	}
	example := filepath.Join(from.checkout, "docs/examples/java/spring")
	alone := filepath.Join(from.checkout, "test/bench/testdata/spring")
	copied := filepath.Join(from.copied, "docs/examples/java")
	withJava := filepath.Join(from.checkout, ".ci/with-java")
	for _, args := range [][]string{
		{"-f", ".ci/java.xml", "--projects", ":walpost-spring-bench", "--also-make", "-Dmaven.test.skip", "package"},
		{"-f", copied, "compile"},
	} {
		if err := runIn(ctx, from.checkout, withJava, append([]string{"mvn", "-B", "-q"}, args...)...); err != nil {
			return nil, err
		}
	}
	classPath := func(project string) string { return project + "/target/classes:" + project + "/target/lib/*" }
	handler := func(kind string) exampleConsumer {
		return exampleConsumer{
			byHandler, slices.Concat([]string{java, "-cp", classPath(alone) + ":" + classPath(example), "bench.HandlerAlone"}, handlerArgs(kind)),
			append(r.exampleEnv(), "SPRING_DATASOURCE_URL=jdbc:postgresql://"+server.Host+server.RequestURI(), "SPRING_DATASOURCE_USERNAME="+server.User.Username()),
		}
	}
	consumer := func(name, project, class string) exampleConsumer {
		return exampleConsumer{name, []string{java, "-cp", classPath(project), class, "consume"}, r.exampleEnv()}
	}
	return []framework{
		{"Spring JDBC", r.opt.warmUp, []exampleConsumer{
			handler("jdbc"), consumer(byPackage, example, "example.template.JdbcTemplateExample"), consumer(byCopiedLoop, copied, "example.spring.SpringKafkaExample"),
		}},
		{"Spring JPA", r.opt.warmUp, []exampleConsumer{handler("jpa"), consumer(byPackage, example, "example.jpa.JpaExample")}},
	}, nil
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
