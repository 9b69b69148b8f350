package test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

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

// checkDownloads: the tag gives the same files in another folder, and the package for Debian
// installs the program.
func checkDownloads(t *testing.T, repo, version string) {
	again := filepath.Join(t.TempDir(), "elsewhere")
	runIn(t, repo, nil, "git", "clone", "-q", "--shared", "--branch", version, ".", again)
	runIn(t, again, []string{"PLATFORMS=linux/" + runtime.GOARCH}, ".ci/dist", version)
	sums := []string{runIn(t, repo, nil, "cat", "dist/SHA256SUMS"), runIn(t, again, nil, "cat", "dist/SHA256SUMS")}
	if sums[0] != sums[1] || strings.Count(sums[0], "\n") != 4 {
		t.Errorf("the files are not the same, or not four:\n%s\n%s", sums[0], sums[1])
	}
	runIn(t, filepath.Join(repo, "dist"), nil, "sha256sum", "--check", "SHA256SUMS")
	folder := fmt.Sprintf("walpost_%s_linux_%s", strings.TrimPrefix(version, "v"), runtime.GOARCH)
	readme := runIn(t, filepath.Join(repo, "dist"), nil, "tar", "--extract", "--to-stdout", "--file", folder+".tar.gz", folder+"/README.md")
	if !strings.Contains(readme, "./walpost init") || !strings.Contains(readme, "/blob/"+version+"/docs/quickstart.md") ||
		strings.Contains(readme, "no release yet") || strings.Contains(readme, "go build") {
		t.Errorf("the README of the archive:\n%s", readme)
	}

	if _, err := exec.LookPath("dpkg"); err != nil || os.Geteuid() != 0 {
		t.Skip("the package was not installed: that needs dpkg, and root")
	}
	root := t.TempDir()
	must.OK(t, os.MkdirAll(filepath.Join(root, "var/lib/dpkg/updates"), 0o755))
	must.OK(t, os.MkdirAll(filepath.Join(root, "var/lib/dpkg/info"), 0o755))
	must.OK(t, os.WriteFile(filepath.Join(root, "var/lib/dpkg/status"), nil, 0o644))
	name := fmt.Sprintf("walpost_%s_linux_%s.deb", strings.TrimPrefix(version, "v"), runtime.GOARCH)
	runIn(t, filepath.Join(repo, "dist"), nil, "dpkg", "--root="+root, "--force-script-chrootless", "--install", name)
	if got := runIn(t, root, nil, "usr/bin/walpost", "version"); !strings.HasPrefix(got, "walpost "+version+", revision ") {
		t.Errorf("the installed program says %q", got)
	}
	for _, file := range []string{"etc/walpost/walpost.yaml", "usr/lib/systemd/system/walpost.service", "usr/share/doc/walpost/LICENSES"} {
		if _, err := os.Stat(filepath.Join(root, file)); err != nil {
			t.Error(err)
		}
	}
}

// TestReleaseInstalls: what .ci/release tags can be had with "go get" and "go install", and a
// service gets no more with it than it links.
func TestReleaseInstalls(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("a release is made on Linux")
	}
	testkit.DependOn(t, "..", "outbox", ".ci", "deploy", "README.md")
	const version = "v0.0.1"
	repo, proxy := filepath.Join(t.TempDir(), "walpost"), t.TempDir()
	run := func(dir string, env []string, args ...string) string {
		t.Helper()
		return runIn(t, dir, env, args...)
	}
	who := []string{"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@localhost", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@localhost"}
	run("..", nil, "git", "clone", "-q", "--shared", ".", repo)
	// With what is changed and not committed.
	run("..", who, "bash", "-c", `git diff --binary HEAD | git -C "$0" apply --allow-empty --index && git -C "$0" commit -q --allow-empty -m changes`, repo)
	run(repo, append(who, "PLATFORMS=linux/"+runtime.GOARCH), ".ci/release", version)
	t.Run("downloads", func(t *testing.T) { checkDownloads(t, repo, version) })

	for _, sub := range []string{"", "outbox", "outbox/outboxkafka", "outbox/outboxotel", "outbox/outboxprom"} {
		m := module.Version{Path: strings.TrimSuffix(modulePath+sub, "/"), Version: version}
		dir := filepath.Join(proxy, m.Path, "@v")
		tag := strings.TrimPrefix(sub+"/"+version, "/")
		must.OK(t, os.MkdirAll(dir, 0o755))
		archive, err := os.Create(filepath.Join(dir, version+".zip"))
		must.OK(t, err)
		must.OK(t, zip.CreateFromVCS(archive, m, repo, tag, sub))
		must.OK(t, archive.Close())
		for name, content := range map[string]string{
			"list": version + "\n", version + ".info": fmt.Sprintf("{\"Version\": %q}", version),
			version + ".mod": run(repo, nil, "git", "show", tag+":"+strings.TrimPrefix(sub+"/go.mod", "/")),
		} {
			must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
		}
	}

	here := strings.Fields(run("..", nil, "go", "env", "GOMODCACHE", "GOPROXY"))
	env := []string{
		"GOWORK=off", "GOSUMDB=off", "GOFLAGS=-mod=mod -modcacherw -trimpath", "GOMODCACHE=" + t.TempDir(),
		"GOPROXY=file://" + proxy + ",file://" + filepath.Join(here[0], "cache", "download") + "," + here[1],
	}
	shop := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(shop, "main.go"), []byte(service), 0o644))
	run(shop, env, "go", "mod", "init", "example.com/shop")
	run(shop, env, "go", "mod", "edit", "-go", "1.25.0")
	run(shop, env, "go", "get", modulePath+"outbox", modulePath+"outbox/outboxkafka")
	run(shop, env, "go", "build", "-o", os.DevNull, ".")
	run(shop, env, "go", "mod", "tidy")
	if got := strings.TrimSpace(run(shop, env, "go", "list", "-m", "-f", "{{.GoVersion}}")); got != "1.25.0" {
		t.Errorf("the service needs Go %s now", got)
	}
	linked := strings.Fields(run(shop, env, "go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", "."))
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
	run(shop, env, "go", "install", "-n", modulePath+"cmd/walpost@"+version)
}
