// Package modules runs the tests of the nested modules, which "go test ./..." leaves out.
package modules

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	root       = "../../.."
	rootModule = "github.com/walpost/walpost"
	library    = rootModule + "/outbox"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestModules runs the modules' tests that need no server.
func TestModules(t *testing.T) { testModules(t, true) }

// TestModulesWithServers runs all of the modules' tests, except those of their own tier 2. It belongs to .ci/run, and to no shard.
func TestModulesWithServers(t *testing.T) {
	if os.Getenv(tier.Env) != "1" || testing.Short() {
		t.Skipf("run .ci/run, or set %s=1", tier.Env)
	}
	testModules(t, false)
}

// testModules runs two groups side by side, because package outbox is bound by CPU and the others mostly wait.
func testModules(t *testing.T, short bool) {
	t.Helper()
	testkit.DependOnFolders(t, root, "go.mod", "go.work", "outbox", "docs/examples", "docs/reference", "internal/testkit/serve")
	_ = os.Getenv("WALPOST_TEST_STRICT") // the child reads it, so the cached result must depend on it
	t.Run("outbox", func(t *testing.T) {
		t.Parallel()
		goTest(t, short, nil, library)
	})
	t.Run("others", func(t *testing.T) {
		t.Parallel()
		var env []string
		if !short {
			env = append(env, "WALPOST_TEST_BROKERS="+strings.Join(testkit.Kafka(t).Addr(), ","))
		}
		goTest(t, short, env, otherPackages(t)...)
	})
}

// otherPackages lists the packages of the nested modules, except package outbox.
func otherPackages(t *testing.T) []string {
	t.Helper()
	format := fmt.Sprintf("{{if and (ne .Module.Path %q) (ne .ImportPath %q)}}{{.ImportPath}}{{end}}", rootModule, library)
	out, err := exec.Command("go", "list", "-find", "-f", format, "work").Output()
	must.OK(t, err)
	packages := strings.Fields(string(out))
	for _, want := range []string{"outbox/outboxtest", "outbox/outboxkafka", "outbox/outboxotel", "outbox/outboxprom", "docs/examples/franz"} {
		if !slices.Contains(packages, rootModule+"/"+want) {
			t.Fatalf("%s is not among %v: go.work does not name its module, or is off", want, packages)
		}
	}
	return packages
}

// goTest tests packages one after the other, because they share their servers.
func goTest(t *testing.T, short bool, env []string, packages ...string) {
	t.Helper()
	if !short {
		env = append(env, tier.Env+"=", "WALPOST_TEST_DSN="+testkit.Postgres(t, 0).DSN("postgres"))
	}
	args := []string{"test", "-count=1", "-p=1", "-vet=off", fmt.Sprintf("-short=%t", short)}
	cmd := exec.CommandContext(t.Context(), "go", slices.Concat(args, testkit.RaceFlag(), packages)...)
	cmd.Dir = root
	cmd.Env = slices.Concat([]string{"GOGC=400"}, os.Environ(), env) // as testkit.Main sets it
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("go test: %v\n%s", err, out)
	}
	t.Logf("%s", out)
}
