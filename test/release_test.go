package test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// service is one that writes and consumes, in an empty module.
const service = `package main

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

func main() {
	_ = outboxkafka.Run(context.Background(), nil, outboxkafka.Options{Group: "shop", Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		return outbox.Write(ctx, tx, &outbox.Event{AggregateType: "order", AggregateID: m.AggregateID, Type: "OrderSeen", Payload: struct{}{}})
	}})
}
`

func runIn(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// cloneForRelease returns a clone with the uncommitted changes but no tags, and its developer's environment.
func cloneForRelease(t *testing.T, platforms string) (string, []string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("a release is made on Linux")
	}
	testkit.DependOn(t, "..", "outbox", ".ci", "clients", "deploy", "README.md", "go.work")
	// The developer's go command cannot fetch any of our modules.
	developer := append([]string{"GOPRIVATE=github.com/walpost", "GIT_ALLOW_PROTOCOL=file", "PLATFORMS=" + platforms}, committer...)
	repo := filepath.Join(t.TempDir(), "walpost")
	runIn(t, "..", nil, "git", "clone", "-q", "--shared", "--no-tags", ".", repo)
	runIn(t, repo, nil, "git", "switch", "-qC", "main")
	if runIn(t, "..", nil, "git", "diff", "--name-only", "HEAD") != "" {
		runIn(t, "..", developer, "bash", "-ec", `git diff --binary HEAD | git -C "$0" apply --index; cd "$0"; git commit -qm uncommitted; .ci/pin`, repo)
	}
	return repo, developer
}

// TestReleaseInstalls installs walpost in every documented way, from a plain commit and from a
// release. A clone of this repository stands in for GitHub.
func TestReleaseInstalls(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	repo, developer := cloneForRelease(t, "linux/"+runtime.GOARCH)
	runIn(t, repo, developer, ".ci/pin", "--check")
	runIn(t, repo, developer, "go", "list", "-deps", "-test", "work")
	commit := strings.TrimSpace(runIn(t, repo, nil, "git", "rev-parse", "HEAD"))

	// The user has an empty module cache, which fills from ours, and shares our build cache.
	here := strings.Fields(runIn(t, "..", nil, "go", "env", "GOMODCACHE", "GOPROXY"))
	bin := t.TempDir()
	user := []string{
		"GOWORK=off", "GOSUMDB=off", "GOFLAGS=-modcacherw -trimpath", "GOMODCACHE=" + t.TempDir(), "GOBIN=" + bin,
		"GOPROXY=file://" + filepath.Join(here[0], "cache", "download") + "," + here[1],
		"GOPRIVATE=github.com/walpost", "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://" + repo + ".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/walpost/walpost",
	}
	t.Run("go install", func(t *testing.T) {
		runIn(t, bin, user, "go", "install", modulePath+"cmd/walpost@"+commit)
		checkRelays(t, filepath.Join(bin, "walpost"), `v0\.0\.0-\d{14}-`+commit[:12]+", revision "+commit[:12])
	})
	t.Run("go get", func(t *testing.T) { checkLibraries(t, user, commit) })
	t.Run("release", func(t *testing.T) {
		const version = "v0.0.1"
		runIn(t, repo, developer, ".ci/release", version)
		checkDownloads(t, repo, developer, version)
		checkLibraries(t, user, version)
		runIn(t, bin, user, "go", "install", "-n", modulePath+"cmd/walpost@"+version)

		tagged := t.TempDir()
		runIn(t, repo, nil, "git", "clone", "-q", "--shared", "--branch", version, ".", tagged)
		runIn(t, tagged, user, "go", "build", "./cmd/walpost") // without the workspace
		for _, module := range releasedModules {
			runIn(t, filepath.Join(tagged, module), user, "go", "mod", "tidy", "-diff")
		}
	})
	t.Run("pin", func(t *testing.T) {
		const change = "-- changed after the last pin"
		// This moves a direct requirement to the last block, where "go mod edit" puts a new one.
		runIn(t, repo, developer, "bash", "-ec", `v=$(go list -m -f {{.Version}} $0); go mod edit -droprequire $0; go mod edit -require $0@$v`, "go.uber.org/zap")
		runIn(t, repo, developer, "bash", "-ec", `echo "$0" >> outbox/sql/table.sql; git commit -qam change; .ci/pin`, change)
		checkRequireBlocks(t, repo)
		for _, module := range []string{".", "outbox/outboxkafka", "outbox/outboxotel", "outbox/outboxprom"} {
			dir := filepath.Join(repo, module)
			runIn(t, dir, user, "go", "list", "-deps", "./...") // verifies go.mod and go.sum
			library := strings.TrimSpace(runIn(t, dir, user, "go", "list", "-f", "{{.Dir}}", modulePath+"outbox"))
			if !strings.Contains(runIn(t, library, nil, "cat", "sql/table.sql"), change) {
				t.Errorf("%s still gets the old SQL, from %s", module, library)
			}
		}
		runIn(t, repo, developer, "go", "list", "-deps", "-test", "work")
		if left := runIn(t, repo, nil, "git", "status", "--porcelain"); left != "" {
			t.Errorf("not committed:\n%s", left)
		}
	})
}

// checkRelays checks the version of an installed binary against a pattern, and relays an event with it.
func checkRelays(t *testing.T, binary, version string) {
	t.Helper()
	dir := t.TempDir()
	if got := runIn(t, dir, nil, binary, "version"); !regexp.MustCompile("^walpost " + version + ", go").MatchString(got) {
		t.Errorf("%s prints %q, want version %s", binary, got, version)
	}
	dsn, brokers, name := testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr(), testkit.Unique("installed")
	topic := "outbox.event." + name
	testkit.CreateTopic(t, brokers, topic, 1)
	env := []string{"WALPOST_DSN=" + dsn, "WALPOST_BROKERS=" + strings.Join(brokers, ",")}
	runIn(t, dir, nil, append(append([]string{"env", "-i"}, env...), binary, "init", "--create-table")...)
	relay := relaytest.Start(t, proc.Spec{Path: binary, Args: []string{"run", "--admin-listen", "127.0.0.1:0"}, Env: env, Dir: dir})
	defer relay.End(syscall.SIGKILL)
	testkit.ExecOn(t, testkit.Connect(t, dsn), `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), $1, '42', 'OrderPlaced', '{"amount": 100}', now())`, name)
	relay.Await("the event in Kafka", func() bool { return len(testkit.ReadAll(t, brokers, topic)) > 0 })
	if got := testkit.ReadAll(t, brokers, topic); len(got) != 1 || string(got[0].Key) != "42" || string(got[0].Value) != `{"amount": 100}` {
		t.Errorf("records: %+v", got)
	}
}

// checkDownloads checks that the tag gives the same files in another folder, and that the archive
// and the package for Debian install a working relay.
func checkDownloads(t *testing.T, repo string, env []string, version string) {
	again, dist := filepath.Join(t.TempDir(), "elsewhere"), filepath.Join(repo, "dist")
	runIn(t, repo, nil, "git", "clone", "-q", "--shared", "--branch", version, ".", again)
	runIn(t, again, env, ".ci/pin", "--check")
	runIn(t, again, env, ".ci/dist", version)
	runIn(t, again, env, ".ci/image", version)
	sums := []string{runIn(t, repo, nil, "cat", "dist/SHA256SUMS"), runIn(t, again, nil, "cat", "dist/SHA256SUMS")}
	if sums[0] != sums[1] || strings.Count(sums[0], "\n") != 9 {
		t.Errorf("the files are not the same, or not nine:\n%s\n%s", sums[0], sums[1])
	}
	runIn(t, dist, nil, "sha256sum", "--check", "SHA256SUMS")
	name := fmt.Sprintf("walpost_%s_linux_%s", strings.TrimPrefix(version, "v"), runtime.GOARCH)
	printed := regexp.QuoteMeta(version) + ", revision " + strings.TrimSpace(runIn(t, again, nil, "git", "rev-parse", "HEAD"))

	t.Run("archive", func(t *testing.T) {
		dir := t.TempDir()
		runIn(t, dir, nil, "tar", "--extract", "--strip-components=1", "--file", filepath.Join(dist, name+".tar.gz"))
		readme := runIn(t, dir, nil, "cat", "README.md")
		if !strings.Contains(readme, "\n./walpost init") || !strings.Contains(readme, "/blob/"+version+"/docs/quickstart.md") ||
			regexp.MustCompile(`not yet published|go (install|build|run|test) `).MatchString(readme) {
			t.Errorf("the README of the archive:\n%s", readme)
		}
		values := runIn(t, dir, nil, "cat", "deploy/helm/values.yaml")
		if !strings.Contains(values, `tag: "`+version[1:]+`"`) || !strings.Contains(values, "walpost_"+version[1:]+".oci.tar") {
			t.Errorf("the chart of a release without a registry does not name its image:\n%s", values)
		}
		checkRelays(t, filepath.Join(dir, "walpost"), printed)
	})
	t.Run("deb", func(t *testing.T) {
		testkit.NeedTool(t, "dpkg")
		root := t.TempDir()
		must.OK(t, os.MkdirAll(filepath.Join(root, "var/lib/dpkg/updates"), 0o755))
		must.OK(t, os.MkdirAll(filepath.Join(root, "var/lib/dpkg/info"), 0o755))
		must.OK(t, os.WriteFile(filepath.Join(root, "var/lib/dpkg/status"), nil, 0o644))
		runIn(t, dist, nil, "dpkg", "--root="+root, "--log="+os.DevNull, "--force-script-chrootless,not-root,bad-path", "--install", name+".deb")
		for _, file := range []string{"etc/walpost/walpost.yaml", "usr/lib/systemd/system/walpost.service", "usr/share/doc/walpost/LICENSES"} {
			if _, err := os.Stat(filepath.Join(root, file)); err != nil {
				t.Error(err)
			}
		}
		checkRelays(t, filepath.Join(root, "usr/bin/walpost"), printed)
	})
}

// checkLibraries builds a service against the library modules at a commit or version, and checks
// that the service gets little more with them than it links.
func checkLibraries(t *testing.T, env []string, at string) {
	shop := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(shop, "main.go"), []byte(service), 0o644))
	runIn(t, shop, env, "go", "mod", "init", "example.com/shop")
	runIn(t, shop, env, "go", "mod", "edit", "-go", "1.25.0")
	runIn(t, shop, env, "go", "get", modulePath+"outbox/outboxkafka@"+at)
	runIn(t, shop, env, "go", "mod", "tidy")
	if got := strings.TrimSpace(runIn(t, shop, env, "go", "list", "-m", "-f", "{{.GoVersion}}")); got != "1.25.0" {
		t.Errorf("the service needs Go %s now", got)
	}
	linked := strings.Fields(runIn(t, shop, env, "go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", "."))
	sums, err := os.ReadFile(filepath.Join(shop, "go.sum"))
	must.OK(t, err)
	code := map[string]bool{} // modules whose code is needed, and not only their go.mod
	for line := range strings.Lines(string(sums)) {
		if path, rest, _ := strings.Cut(line, " "); !strings.Contains(rest, "/go.mod ") {
			code[path] = true
		}
	}
	for _, path := range linked {
		delete(code, path)
	}
	if len(code) > 12 { // what the tests of pgx and kafka-go use
		t.Errorf("the service gets the code of %d modules that it does not link: %v", len(code), code)
	}
	// The first two come with the outbox that they require; the last replaces it.
	for _, library := range []string{"outbox/outboxprom", "outbox/outboxotel", "outbox"} {
		runIn(t, shop, env, "go", "get", modulePath+library+"@"+at)
	}
	imports := fmt.Sprintf("package main\nimport _ %q\nimport _ %q\n", modulePath+"outbox/outboxprom", modulePath+"outbox/outboxotel")
	must.OK(t, os.WriteFile(filepath.Join(shop, "observe.go"), []byte(imports), 0o644))
	runIn(t, shop, env, "go", "mod", "tidy")
	runIn(t, shop, env, "go", "build", "-o", os.DevNull, ".")
}
