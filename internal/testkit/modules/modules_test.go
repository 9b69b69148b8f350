// Package modules runs the tests of the nested modules. It is outside test/ so that "go test ./..." starts it before
// the end-to-end tests: waiting behind those for servers brought it close to go test's timeout.
package modules

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const root = "../../.."

func TestMain(m *testing.M) { testkit.Main(m) }

// TestModules runs the tests of the modules below this one, which "go test
// ./..." leaves out. They are apart so that a service only gets the dependencies of the
// ones that it uses. One command tests them one after the other, because they share
// their servers.
func TestModules(t *testing.T) {
	t.Parallel()
	env := append(os.Environ(), "WALPOST_TEST_BROKERS="+strings.Join(testkit.Kafka(t).Addr(), ","))
	if !tier.Enabled() { // tier 2 needs several versions of PostgreSQL
		env = append(env, "WALPOST_TEST_DSN="+testkit.Postgres(t, 0).DSN("postgres"))
	}
	testkit.DependOn(t, root, "outbox", "docs/examples")
	out, err := exec.Command("go", "list", "-m").Output() // of the workspace
	must.OK(t, err)
	var below []string
	for name := range strings.FieldsSeq(string(out)) {
		if name != "github.com/walpost/walpost" {
			below = append(below, name+"/...")
		}
	}
	if len(below) < 5 {
		t.Fatalf("only %v: go.work does not name them all, or is off", below)
	}
	cmd := exec.CommandContext(t.Context(), "go", slices.Concat([]string{"test", "-count=1", "-p=1", "-vet=off"}, testkit.RaceFlag(), below)...)
	cmd.Dir = root
	cmd.Env = env
	if out, err = cmd.CombinedOutput(); err != nil {
		t.Fatalf("go test: %v\n%s", err, out)
	}
	t.Logf("%s", out)
}
