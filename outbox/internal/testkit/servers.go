package testkit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// servers are those that this test binary has started, by what was asked for.
var servers = struct {
	mu      sync.Mutex
	main    bool // Main runs, and will stop them
	started map[string]*server

	templates map[string]*PG // the server of each template database, by name
}{started: map[string]*server{}, templates: map[string]*PG{}}

type server struct {
	once    sync.Once
	address string
	err     error
	stdin   io.Closer // its end ends the server
	cmd     *exec.Cmd
}

// Main runs the tests of a package, stops the servers and exits.
func Main(m *testing.M) {
	servers.main = true
	slog.SetDefault(slog.New(slog.DiscardHandler)) // tests fail on purpose
	code := m.Run()
	for name, server := range servers.templates {
		if err := server.dropDatabase(name); err != nil {
			_, _ = fmt.Fprintf(os.Stderr, "testkit: drop %s: %v\n", name, err)
			code = max(code, 1)
		}
	}
	for what, s := range servers.started {
		if s.cmd == nil {
			continue
		}
		if err := errors.Join(s.stdin.Close(), s.cmd.Wait()); err != nil {
			fmt.Fprintf(os.Stderr, "testkit: stop %s: %v\n", what, err)
			code = max(code, 1)
		}
	}
	os.Exit(code)
}

// address gives that of a server, which is started when the first test asks.
func address(t testing.TB, variable string, args ...string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	if !servers.main {
		t.Fatal("the package needs a TestMain that calls testkit.Main: it stops the servers")
	}
	if given := os.Getenv(variable); given != "" {
		return given
	}
	what := strings.Join(args, " ")
	servers.mu.Lock()
	s := servers.started[what]
	if s == nil {
		s = &server{}
		servers.started[what] = s
	}
	servers.mu.Unlock()
	s.once.Do(func() { s.err = s.start(args) })
	if s.err != nil {
		t.Fatalf("start %s: %v\nset %s to a server of your own (or run with -short: the tests without servers)", what, s.err, variable)
	}
	return s.address
}

func (s *server) start(args []string) error {
	root, err := repository()
	if err != nil {
		return err
	}
	cmd := exec.Command("go", append([]string{"run", "./internal/testkit/serve"}, args...)...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.cmd, s.stdin = cmd, stdin
	line, err := bufio.NewReader(stdout).ReadString('\n')
	s.address = strings.TrimSpace(line)
	return err
}

// repository is the folder above that has the test kit.
func repository() (string, error) {
	dir, err := os.Getwd()
	for ; err == nil; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "internal", "testkit", "serve")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("this is no clone of the repository, which has the test kit")
		}
	}
	return "", err
}

// Kafka gives the addresses of a broker that the tests share.
func Kafka(t testing.TB) []string {
	t.Helper()
	return strings.Split(address(t, "WALPOST_TEST_BROKERS", "kafka"), ",")
}

// Postgres gives a PostgreSQL that the tests share, of a major version, or 0 for any.
// WALPOST_TEST_PG can name the version that 0 stands for.
func Postgres(t testing.TB, major int) *PG {
	t.Helper()
	if major == 0 {
		major, _ = strconv.Atoi(os.Getenv("WALPOST_TEST_PG")) // stays 0 for a list
	}
	return &PG{dsn: address(t, "WALPOST_TEST_DSN", "postgres", strconv.Itoa(major))}
}
