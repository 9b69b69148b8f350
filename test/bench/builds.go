package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/walpost/walpost/internal/testkit"
)

// Build identifies measured code: the checkout by its commit, or a given binary by its name and checksum.
type Build struct {
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // the checkout differs from the commit, apart from result files
	Binary   string `json:"binary,omitempty"`
	SHA256   string `json:"sha256,omitempty"`
}

// describeBuilds identifies the measured build and that of -other. With -binary, the commit is that of the benchmark and its readers.
func describeBuilds(ctx context.Context, opt options) (own, other Build, err error) {
	own, err = describeCheckout(ctx, ".")
	err = errors.Join(err, own.addBinary(opt.binary), other.addBinary(opt.other))
	return own, other, err
}

// describeCheckout queries Git, because "go run" and -buildvcs=false stamp no commit. A source archive has none.
func describeCheckout(ctx context.Context, dir string) (Build, error) {
	commit, err := exec.CommandContext(ctx, "git", "-C", dir, "rev-parse", "HEAD").Output()
	if err != nil {
		return Build{Commit: "unknown"}, nil
	}
	changes, err := exec.CommandContext(ctx, "git", "-C", dir, "status", "--porcelain", "--", ":/", ":/!test/bench/results").Output()
	if err != nil {
		return Build{}, fmt.Errorf("git status: %w", err)
	}
	return Build{Commit: strings.TrimSpace(string(commit)), Modified: len(changes) > 0}, nil
}

func (b *Build) addBinary(path string) error {
	if path == "" {
		return nil
	}
	binary, err := os.ReadFile(path)
	b.Binary, b.SHA256 = filepath.Base(path), fmt.Sprintf("%x", sha256.Sum256(binary))
	return err
}

// programs are the paths of walpost, of the binary of -other, of the baseline commit, and of ./discard and ./loop.
type programs struct{ walpost, other, baselineBinary, discard, loop string }

// buildPrograms builds what the entries need. It sets no compiler flag, so that it reuses the packages that "go run" has compiled.
func buildPrograms(ctx context.Context, dir string, opt options, entries []entry) (programs, error) {
	var needs need
	for _, e := range entries {
		needs |= e.needs
	}
	p := programs{walpost: opt.binary, other: opt.other}
	flags, err := overlay(ctx, dir, opt.profiles)
	if err == nil && needs.has(needWalpost) && p.walpost == "" {
		p.walpost = filepath.Join(dir, "walpost")
		err = testkit.BuildFor(ctx, p.walpost, "cmd/walpost", append(flags, "-ldflags=-s -w")...)
	}
	if err == nil && needs.has(needBaseline) && opt.other == "" && (opt.page || !opt.quick) {
		p.baselineBinary, err = buildBaseline(ctx, dir)
	}
	if err == nil && needs.has(needReaders) {
		p.discard, err = testkit.BuildIn(ctx, dir, "test/bench/discard")
	}
	if err == nil && needs.has(needLoop) {
		p.loop, err = testkit.BuildIn(ctx, dir, "test/bench/loop")
	}
	return p, err
}

// buildBaseline builds walpost of the baseline commit from the repository's history, and returns its path.
func buildBaseline(ctx context.Context, dir string) (string, error) {
	source, binary := filepath.Join(dir, "baseline"), filepath.Join(dir, "walpost-baseline")
	if err := testkit.ExtractCommit(ctx, source, testkit.BaselineCommit); err != nil {
		return "", err
	}
	build := exec.CommandContext(ctx, "go", "-C", source, "build", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, "./cmd/walpost")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the baseline commit %s: %w\n%s", testkit.BaselineCommit, err, out)
	}
	return binary, nil
}
