package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// A command that parses the DSN itself works with a password and fails with a database token.
func TestCommandsConnectThroughWire(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../../internal/command/*/*.go")
	must.OK(t, err)
	for _, name := range files {
		source, err := os.ReadFile(name)
		must.OK(t, err)
		if !strings.HasSuffix(name, "_test.go") && bytes.Contains(source, []byte("pg.ParseDSN(")) {
			t.Errorf("%s calls pg.ParseDSN: use connection.Postgres", name)
		}
	}
}
