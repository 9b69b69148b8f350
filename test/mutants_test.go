package test

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestMutants: the tests of O4, O5, O9 and streaming fail when the code breaks their rule. The compiler gets the
// broken file as an overlay, so the product needs no switch for this.
func TestMutants(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	testkit.DependOn(t, "..", "checkpoint", "decoder", "internal", "outbox", "sink", "slot") // with their tests
	for _, m := range []struct{ name, file, right, wrong, pkg, test, says string }{
		{
			name: "O4: transactions that commit late are forgotten",
			file: "internal/relay/poll/window/query.go", right: `if running != "" {`, wrong: `if false {`,
			pkg: "internal/relay/poll", test: "TestO4/13", says: " behind ",
		},
		{
			name: "O5: an instance writes the cursor after its lease",
			file: "internal/relay/poll/cursor/cursor.go", right: `and epoch = %d and`, wrong: `and epoch >= %d and`,
			pkg: "internal/relay/poll", test: "TestO5Lease", says: "an instance without the lease",
		},
		{
			name: "O9: cleanup does not wait for the cursors of other relays",
			file: "internal/relay/retention/rule.go", right: `for _, p := range pollers {`, wrong: `for _, p := range pollers { if p.Source != s.Slot { continue }`,
			test: "TestO9", says: "the other relay has published nothing",
		},
		{
			name: "streaming holds the rows of subtransactions",
			file: "internal/pg/streaming/assembler.go", right: `if xid != a.block.xid {`, wrong: `if false {`,
			pkg: "slot", test: "TestStreamingEqualsProtocol1", says: "-protocol 1 +streaming",
		},
	} {
		t.Run(m.name, func(t *testing.T) {
			source, err := os.ReadFile(filepath.Join("..", m.file))
			must.OK(t, err)
			if n := strings.Count(string(source), m.right); n != 1 {
				t.Fatalf("%s has %q %d times: write the mutant anew", m.file, m.right, n)
			}
			dir := t.TempDir()
			mutant, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
			must.OK(t, os.WriteFile(mutant, []byte(strings.Replace(string(source), m.right, m.wrong, 1)), 0o600))
			text, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: mutant}})
			must.OK(t, err)
			must.OK(t, os.WriteFile(overlay, text, 0o600))
			cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "-run", "^"+m.test+"$", "./"+cmp.Or(m.pkg, path.Dir(m.file)))
			cmd.Dir = ".."
			if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), m.says) {
				t.Errorf("%s does not fail with %q: %v\n%s", m.test, m.says, err, out)
			}
		})
	}
}
