// Package engine builds an image and runs it. It uses the Docker engine that answers, or
// starts one of its own from programs that are on the machine, for which it needs root.
// Such an engine reaches no registry: the base image of the Dockerfile is made of this
// machine's Go, under the name that the Dockerfile uses.
package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit/proc"
)

// folders names folders with docker, dockerd, containerd and runc, as in PATH.
const folders = "WALPOST_TEST_DOCKER"

// ErrUnavailable says that the machine has no Docker engine and lacks the programs to start one.
var ErrUnavailable = errors.New("no Docker engine")

// Engine is a Docker engine.
type Engine struct {
	client string
	env    []string
	dir    *proc.Dir // nil: the engine is not ours
	daemon *proc.Process
}

// Start finds an engine, or starts one.
func Start(ctx context.Context) (*Engine, error) {
	path := strings.Trim(os.Getenv(folders)+string(os.PathListSeparator)+os.Getenv("PATH"), string(os.PathListSeparator))
	e := &Engine{env: []string{"PATH=" + path, "HOME=" + os.Getenv("HOME"), "DOCKER_BUILDKIT=1"}}
	programs := make(map[string]string)
	for _, name := range []string{"docker", "dockerd", "containerd", "runc"} {
		for _, dir := range filepath.SplitList(path) {
			if found, err := exec.LookPath(filepath.Join(dir, name)); err == nil && programs[name] == "" {
				programs[name] = found
			}
		}
	}
	if e.client = programs["docker"]; e.client == "" {
		return nil, fmt.Errorf("%w: there is no Docker client; install one, or name its folder in %s", ErrUnavailable, folders)
	}
	if host := os.Getenv("DOCKER_HOST"); host != "" {
		e.env = append(e.env, "DOCKER_HOST="+host)
	}
	_, err := e.Docker(ctx, "info")
	if err == nil {
		return e, nil
	}
	if len(programs) < 4 || os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: none answers, and starting one needs root, and dockerd, containerd and runc in PATH or in %s: %w", ErrUnavailable, folders, err)
	}
	if err := e.start(ctx, programs["dockerd"]); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

func (e *Engine) start(ctx context.Context, dockerd string) error {
	dir, err := proc.NewDir(ctx, "docker")
	if err != nil {
		return err
	}
	e.dir = dir
	in := func(name string) string { return filepath.Join(dir.Path, name) }
	e.env = append(e.env, "DOCKER_HOST=unix://"+in("d.sock"))
	e.daemon, err = proc.Start(proc.Spec{
		Path: dockerd,
		Args: []string{
			"--data-root", in("data"), "--exec-root", in("exec"), "--host", "unix://" + in("d.sock"), "--pidfile", in("pid"),
			"--iptables=false", "--ip6tables=false", "--bridge=none",
		},
		Env: e.env, Log: in("log"), User: proc.Self(), DeathSignal: syscall.SIGTERM,
	})
	if err != nil {
		return err
	}
	for {
		_, err := e.Docker(ctx, "info")
		if err == nil {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-e.daemon.Done():
			log, _ := os.ReadFile(in("log"))
			return fmt.Errorf("dockerd ended: %w: %s", e.daemon.Err(), log[max(len(log)-2000, 0):])
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		}
	}
}

// Docker runs the client.
func (e *Engine) Docker(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, e.client, args...)
	cmd.Env = e.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", args[0], err, out)
	}
	return string(out), nil
}

// Client is the client's path, and Env what it needs.
func (e *Engine) Client() string { return e.client }

// Env is the environment of the client.
func (e *Engine) Env() []string { return e.env }

// standInName is the image that the Dockerfile gets in place of the one with the compiler.
const standInName = "golang:stand-in"

// Build builds the image of a Dockerfile's folder.
func (e *Engine) Build(ctx context.Context, dir, name string) error {
	args := []string{"build", "--tag", name}
	if e.dir != nil {
		args = append(args, "--network", "none", "--build-arg", "GO_IMAGE="+standInName)
		if err := e.standIn(ctx, standInName); err != nil {
			return err
		}
	}
	_, err := e.Docker(ctx, append(args, dir)...)
	return err
}

// standIn makes an image of this machine's Go, with the modules that it has, and the programs that the Dockerfile uses.
func (e *Engine) standIn(ctx context.Context, name string) error {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	where := strings.Fields(string(out))
	root := filepath.Join(e.dir.Path, "base")
	for _, dir := range []string{"tmp", "bin", "usr/local", "etc/ssl/certs"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			return err
		}
	}
	files := map[string]string{"/etc/ssl/certs/ca-certificates.crt": "/etc/ssl/certs/ca-certificates.crt"}
	for _, program := range []string{"/bin/sh", "/bin/bash", "/bin/cat", "/bin/sort", "/bin/basename", "/bin/dirname", "/bin/mkdir", "/usr/bin/env"} { // .ci/licenses uses most of them
		found, err := exec.LookPath(filepath.Base(program))
		if err != nil {
			return err
		}
		files[program] = found
		libraries, _ := exec.CommandContext(ctx, "ldd", found).Output() // none, if it is static
		for _, path := range regexp.MustCompile(`(/\S+) \(0x`).FindAllStringSubmatch(string(libraries), -1) {
			files[path[1]] = path[1]
		}
	}
	for to, from := range files {
		content, err := os.ReadFile(from)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		target := filepath.Join(root, to)
		if err := errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, content, 0o755)); err != nil {
			return err
		}
	}
	tar := exec.CommandContext(ctx, "tar", "--create", "--directory", root, ".",
		"--transform", "s,^"+strings.TrimPrefix(where[0], "/")+",usr/local/go,",
		"--transform", "s,^"+strings.TrimPrefix(where[1], "/")+"/cache/download,modules,",
		"--directory", "/", strings.TrimPrefix(where[0], "/"), strings.TrimPrefix(where[1], "/")+"/cache/download")
	load := exec.CommandContext(ctx, e.client, "import",
		"--change", "ENV PATH=/usr/local/go/bin:/bin GOPATH=/go GOTOOLCHAIN=local GOPROXY=file:///modules GOSUMDB=off", "-", name)
	var said bytes.Buffer
	load.Env, load.Stdout, load.Stderr, tar.Stderr = e.env, &said, &said, &said
	if load.Stdin, err = tar.StdoutPipe(); err != nil {
		return err
	}
	if err := tar.Start(); err != nil {
		return err
	}
	if err := errors.Join(load.Run(), tar.Wait()); err != nil {
		return fmt.Errorf("make the base image: %w: %s", err, said.String())
	}
	return nil
}

// Close ends an engine of our own, with its images.
func (e *Engine) Close() error {
	if e.dir == nil {
		return nil
	}
	var err error
	if e.daemon != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		err = errors.Join(e.daemon.Signal(syscall.SIGTERM), e.daemon.Wait(ctx))
		_ = exec.Command("umount", filepath.Join(e.dir.Path, "exec/netns/default")).Run() // there is one only after a container
	}
	return errors.Join(err, e.dir.Remove())
}
