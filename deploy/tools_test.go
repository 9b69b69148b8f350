package deploy

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// conda returns a program of a conda-forge package, which it installs into the tests' cache on first use.
func conda(t *testing.T, spec, program string) string {
	t.Helper()
	micromamba := testkit.NeedTool(t, "micromamba")
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	ctx, name := testkit.Context(t), "conda-"+strings.ReplaceAll(spec, "=", "-")
	dir, err := cache.Once(ctx, name, func(dir string) error {
		out, err := exec.CommandContext(ctx, micromamba, "create", "-y", "-q", "-c", "conda-forge", "--override-channels",
			"-p", dir, "--relocate-prefix", filepath.Join(cache.Dir, name), spec).CombinedOutput()
		if err != nil {
			return fmt.Errorf("micromamba create %s: %w: %s", spec, err, out)
		}
		return nil
	})
	must.OK(t, err)
	return filepath.Join(dir, "bin", program)
}

// client is helm or kubectl. It inherits no variable, so the only cluster it knows is that of its kubeconfig.
type client struct {
	t                      *testing.T
	path, home, kubeconfig string
}

// newHelm has a kubeconfig with a closed port, because an empty one would mean localhost:8080.
func newHelm(t *testing.T) client {
	t.Helper()
	return client{t, conda(t, "kubernetes-helm=4.2.0", "helm"), t.TempDir(), kubeconfig(t, freePort(t), "", "")}
}

func kubeconfig(t *testing.T, port, ca, token string) string {
	t.Helper()
	return tempFile(t, fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test, namespace: default}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:%s", certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
`, port, ca, token))
}

func (c client) run(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(c.t.Context(), c.path, args...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + c.home, "KUBECONFIG=" + c.kubeconfig}, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", filepath.Base(c.path), strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

func (c client) must(args ...string) string {
	c.t.Helper()
	out, err := c.run(args...)
	must.OK(c.t, err)
	return out
}

// serve runs a server until the test ends.
func serve(t *testing.T, path string, args ...string) *proc.Process {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	server, err := proc.Start(proc.Spec{Path: path, Args: args, Env: []string{}, Log: log, User: proc.Self(), DeathSignal: syscall.SIGKILL})
	must.OK(t, err)
	t.Cleanup(func() {
		server.End(syscall.SIGKILL)
		if t.Failed() {
			t.Logf("%s:\n%s", filepath.Base(path), proc.Tail(log, 10))
		}
	})
	return server
}

func freePort(t *testing.T) string {
	t.Helper()
	port, err := proc.ReservePort()
	must.OK(t, err)
	t.Cleanup(port.Release)
	return strconv.Itoa(port.Number)
}

func tempFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	must.OK(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}
