package hostile

import (
	"archive/tar"
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

var containers = flag.Bool("containers", false, "run each relay in a container with a hard limit of 96 MB; a Docker engine has to run on this machine")

const emptyImage = "walpost-hostile:empty"

var makeEmptyImage = sync.OnceValue(func() error {
	var empty bytes.Buffer
	if err := tar.NewWriter(&empty).Close(); err != nil {
		return err
	}
	cmd := exec.Command("docker", "import", "-", emptyImage)
	cmd.Stdin = &empty
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("docker import: %w: %s", err, out)
	}
	return nil
})

// limited puts the relay into a container, where the kernel kills it when it needs more than most.
// Docker's client passes on its output, its exit code, and all signals but SIGKILL.
func (r *rig) limited(spec proc.Spec) proc.Spec {
	r.t.Helper()
	if !*containers {
		return spec
	}
	must.OK(r.t, makeEmptyImage())
	name, limit := testkit.Unique("relay"), strconv.Itoa(most)
	r.container = name
	r.t.Cleanup(func() { _ = exec.Command("docker", "rm", "--force", name).Run() })
	args := []string{"run", "--name", name, "--network", "host", "--memory", limit, "--memory-swap", limit}
	for _, path := range []string{spec.Path, os.TempDir(), "/lib", "/lib64"} {
		args = append(args, "--volume", path+":"+path+":ro")
	}
	spec.Args = append(append(args, emptyImage, spec.Path), spec.Args...)
	var err error
	spec.Path, err = exec.LookPath("docker")
	must.OK(r.t, err)
	return spec
}

// kill ends the relay at once.
func (r *rig) kill() {
	if r.container != "" {
		_ = exec.Command("docker", "kill", r.container).Run() // it may have ended
	}
	r.relay.End(syscall.SIGKILL)
}

// pid is that of the relay, and not that of Docker's client.
func (r *rig) pid() string {
	r.t.Helper()
	if r.container == "" {
		return strconv.Itoa(r.relay.PID())
	}
	var pid string
	testkit.Await(r.t, "the container", func() bool {
		out, err := exec.Command("docker", "inspect", "--format", "{{.State.Status}} {{.State.Pid}}", r.container).Output()
		status, number, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
		pid = number
		return err == nil && status != "created"
	})
	return pid
}

// limit says for the log what holds the relay to most.
func limit() string {
	if *containers {
		return fmt.Sprintf("under a hard limit of %d MB", most>>20)
	}
	return "measured only; -containers sets a limit"
}
