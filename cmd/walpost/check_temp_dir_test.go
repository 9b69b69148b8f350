package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckTriesTheTemporaryDirectory(t *testing.T) {
	writable := t.TempDir()
	for dir, fails := range map[string]bool{writable: false, filepath.Join(writable, "missing"): true} {
		t.Setenv("TMPDIR", dir)
		got := execute(t, nil, "check", "--dsn", "postgres://relay@127.0.0.1:1/shop", "--sink", "stdout")
		if strings.Contains(got.stdout, "fail  temp_dir") != fails {
			t.Errorf("%s: %+v", dir, got)
		}
	}
}
