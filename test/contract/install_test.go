package contract

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// command is an example that can be run.
type command struct {
	name string
	run  []string
	env  []string
	// install creates the consumer's tables, if they are not to have this version.
	install func(*arena)
}

// leftovers of building an example by hand are not part of it.
var leftovers = []string{"target", "node_modules", "__pycache__", "packages", ".venv", "bin", "obj"}

// prepare installs an example, and stops the test if the machine lacks one of its tools.
func (e example) prepare(t *testing.T) command {
	t.Helper()
	testkit.NeedServers(t)
	for _, name := range e.needs {
		testkit.NeedTool(t, name)
	}
	if e.goProgram != "" {
		return command{name: e.name, run: []string{program(t, e.goProgram)}, env: e.env}
	}
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	checkout := cmp.Or(e.checkout, root)
	source := filepath.Join(checkout, e.dir)
	key, err := e.key(source)
	must.OK(t, err)
	ctx := testkit.Context(t)
	home, err := cache.Once(ctx, "example-"+filepath.Base(e.dir)+"-"+key, func(dir string) error {
		if err := copyExample(source, dir, e.only...); err != nil {
			return err
		}
		for _, args := range e.install {
			if err := e.runInstall(ctx, dir, args); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatalf("install the example %s: %v\nIts programs are there (%s), so its packages have to be, too: see whether their registry can be reached.",
			e.name, err, strings.Join(e.needs, ", "))
	}
	return command{name: e.name, run: inCheckout(t, checkout, inHome(e.run, home)), env: inCheckout(t, checkout, inHome(e.env, home))}
}

// runInstall runs one of the commands in the folder.
func (e example) runInstall(ctx context.Context, dir string, args []string) error {
	args = inHome(args, dir)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), inHome(e.env, dir)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

func inHome(texts []string, home string) []string {
	var all []string
	for _, text := range texts {
		all = append(all, strings.ReplaceAll(text, "{home}", home))
	}
	return all
}

// inCheckout replaces {root} with the checkout's absolute path.
func inCheckout(t *testing.T, checkout string, texts []string) []string {
	checkout, err := filepath.Abs(checkout)
	must.OK(t, err)
	for i, text := range texts {
		texts[i] = strings.ReplaceAll(text, "{root}", checkout)
	}
	return texts
}

// key is made of the files' names and content, and how they are installed.
func (e example) key(source string) (string, error) {
	parts := [][]byte{[]byte(fmt.Sprint(e.install, e.env))}
	err := walkExample(source, e.only, func(name string) error {
		content, err := os.ReadFile(filepath.Join(source, name))
		parts = append(parts, []byte(name), content)
		return err
	})
	if err == nil && len(parts) == 1 {
		err = errors.New("no files in " + source)
	}
	return fetch.Key(parts...), err
}

func copyExample(source, dir string, only ...string) error {
	return walkExample(source, only, func(name string) error {
		content, err := os.ReadFile(filepath.Join(source, name))
		if err != nil {
			return err
		}
		to := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		return os.WriteFile(to, content, 0o644)
	})
}

// walkExample visits the files of source, or only those of the given parts.
func walkExample(source string, only []string, visit func(name string) error) error {
	if len(only) == 0 {
		return walkPart(source, ".", visit)
	}
	for _, part := range only {
		if err := walkPart(source, part, visit); err != nil {
			return err
		}
	}
	return nil
}

func walkPart(source, part string, visit func(name string) error) error {
	return filepath.WalkDir(filepath.Join(source, part), func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(leftovers, d.Name()) && path != source:
			return filepath.SkipDir
		case !d.Type().IsRegular():
			return nil
		}
		name, err := filepath.Rel(source, path)
		if err != nil {
			return err
		}
		return visit(name)
	})
}
