package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build identifies measured code: the checkout by its commit, or a given binary by its name and checksum.
type Build struct {
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // the checkout differs from the commit, apart from result files
	Binary   string `json:"binary,omitempty"`
	SHA256   string `json:"sha256,omitempty"`
}

// describeBuilds identifies the measured build and that of -other, if the results are to be stored.
func describeBuilds(ctx context.Context, opt options) (own, other Build, err error) {
	if opt.json == "" {
		return own, other, nil
	}
	if opt.binary != "" {
		own, err = describeBinary(opt.binary)
	} else {
		own, err = describeCheckout(ctx, ".")
	}
	if err == nil && opt.other != "" {
		other, err = describeBinary(opt.other)
	}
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

func describeBinary(path string) (Build, error) {
	binary, err := os.ReadFile(path)
	return Build{Binary: filepath.Base(path), SHA256: fmt.Sprintf("%x", sha256.Sum256(binary))}, err
}
