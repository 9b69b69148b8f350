package recipes

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// commandTimeout is how long a script may run.
const commandTimeout = 3 * time.Minute

// kafkaTools are the classes that Kafka's scripts run.
var kafkaTools = map[string]string{
	"kafka-acls":             "org.apache.kafka.tools.AclCommand",
	"kafka-configs":          "org.apache.kafka.tools.ConfigCommand",
	"kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
	"kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
	"kafka-consumer-groups":  "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
	"kafka-delete-records":   "org.apache.kafka.tools.DeleteRecordsCommand",
	"kafka-leader-election":  "org.apache.kafka.tools.LeaderElectionCommand",
	"kafka-topics":           "org.apache.kafka.tools.TopicCommand",
}

// sh runs a script with WALPOST_DSN set for a role, and returns its standard output. Every command must succeed.
func (s *shop) sh(as role, script string) string {
	s.t.Helper()
	return s.shExit(0, as, script).Stdout
}

// shExit runs a script that must exit with that code.
func (s *shop) shExit(code int, as role, script string) runner.Result {
	s.t.Helper()
	result := s.try(as, script)
	s.t.Logf("%s$ %s\n%.3000s%.3000s", as, strings.TrimSpace(script), result.Stdout, result.Stderr)
	if result.Code != code {
		s.t.Fatalf("exit code %d, want %d", result.Code, code)
	}
	return result
}

// try runs a script until its first failure, and leaves the result to the caller.
func (s *shop) try(as role, script string) runner.Result {
	s.t.Helper()
	script = s.localize(script)
	return s.execute(as, "", "bash", "-e", "-o", "pipefail", "-c", s.kafkaFunctions(script)+script)
}

// psql runs SQL as if it were pasted into psql, and returns the unaligned rows. Every statement must succeed.
func (s *shop) psql(as role, sql string) string {
	s.t.Helper()
	result := s.tryPsql(as, sql)
	if result.Code != 0 {
		s.t.Fatalf("%s=> %s\n%s", as, sql, result.Stderr)
	}
	return strings.TrimSpace(result.Stdout)
}

// tryPsql runs SQL until its first error, whose SQLSTATE is then in the result's Stderr.
func (s *shop) tryPsql(as role, sql string) runner.Result {
	s.t.Helper()
	psql := filepath.Join(s.dir, "bin", "psql")
	return s.execute(as, s.localize(sql), psql, "-qXAt", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose", s.dsn(as))
}

// wantRefused checks that SQL fails with that SQLSTATE.
func (s *shop) wantRefused(sqlstate string, as role, sql string) {
	s.t.Helper()
	result := s.tryPsql(as, sql)
	if !strings.Contains(result.Stderr, "ERROR:  "+sqlstate) {
		s.t.Errorf("%s=> %s\nwant SQLSTATE %s, got %q", as, sql, sqlstate, result.Stderr)
	}
}

// query returns the single value that a test's own statement selects.
func query[T any](s *shop, as role, sql string, args ...any) T {
	s.t.Helper()
	ctx := s.t.Context()
	conn, err := pgx.Connect(ctx, s.dsn(as))
	must.OK(s.t, err)
	defer func() { _ = conn.Close(ctx) }()
	var value T
	must.OK(s.t, conn.QueryRow(ctx, sql, args...).Scan(&value))
	return value
}

// awaitTrue waits until a statement selects true.
func (s *shop) awaitTrue(as role, sql string, args ...any) {
	s.t.Helper()
	testkit.Await(s.t, sql, func() bool { return query[bool](s, as, sql, args...) })
}

// writeFile writes a file in the working directory, such as walpost.yaml. The variables in env override that one.
func (s *shop) writeFile(name, content string) {
	s.t.Helper()
	must.OK(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(s.localize(content)), 0o600))
}

// localize replaces the manual's names for the broker, the topics and the consumer group.
func (s *shop) localize(code string) string {
	return strings.NewReplacer(
		"kafka:9092", s.kafka.Addr()[0],
		"outbox.event.", s.prefix,
		"--group "+s.options.consumer, "--group "+s.consumer.options.Group,
	).Replace(code)
}

func (s *shop) execute(as role, stdin, program string, args ...string) runner.Result {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), commandTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = s.dir
	cmd.Env = s.environment(as)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err := cmd.Run()
	if cmd.ProcessState == nil || ctx.Err() != nil {
		s.t.Fatalf("%s: %v\n%s%s", cmd, err, &stdout, &stderr)
	}
	return runner.Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}
}

// environment returns the variables of a command that runs as a role.
func (s *shop) environment(as role) []string {
	env := append(proc.Env(),
		"PATH="+filepath.Join(s.dir, "bin")+":"+os.Getenv("PATH"),
		"HOME="+s.dir,
		"WALPOST_DSN="+s.dsn(as))
	for name, value := range s.env {
		env = append(env, name+"="+value)
	}
	return env
}

// linkPrograms puts walpost and the client programs of the server's version on the path.
func (s *shop) linkPrograms() {
	s.t.Helper()
	bin := filepath.Join(s.dir, "bin")
	must.OK(s.t, os.Mkdir(bin, 0o700))
	must.OK(s.t, os.Symlink(testkit.Program(s.t, "cmd/walpost"), filepath.Join(bin, "walpost")))
	for _, name := range []string{"psql", "pg_dump", "pg_restore"} {
		path, err := s.server.Tool(s.t.Context(), name)
		must.OK(s.t, err)
		must.OK(s.t, os.Symlink(path, filepath.Join(bin, name)))
	}
}

// kafkaFunctions defines the Kafka tools that a script names as shell functions, with and without ".sh".
func (s *shop) kafkaFunctions(script string) string {
	s.t.Helper()
	var functions string
	for name, class := range kafkaTools {
		if !strings.Contains(script, name) {
			continue
		}
		java, err := kafkaserver.JavaClient(s.t.Context(), s.t.Logf, "-XX:+UseSerialGC", class)
		must.OK(s.t, err)
		var words []string
		for _, arg := range java.Args {
			words = append(words, shell.Quote(arg))
		}
		body := "() { " + strings.Join(words, " ") + " \"$@\"; }\n"
		functions += name + body + name + ".sh" + body
	}
	return functions
}
