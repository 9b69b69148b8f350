package fetch

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestJavaWithoutMicromamba(t *testing.T) {
	for script, usable := range map[string]bool{
		`echo 'openjdk version "17.0.15" 2025-04-15' >&2`: true,
		`echo 'openjdk version "25" 2025-09-16' >&2`:      true,
		`echo 'openjdk version "11.0.2" 2019-01-15' >&2`:  false,
		`echo 'java version "1.8.0_402"' >&2`:             false,
		`exit 1`:                                          false,
	} {
		installed := filepath.Join(t.TempDir(), "java")
		must.OK(t, os.WriteFile(installed, []byte("#!/bin/sh\n"+script+"\n"), 0o700))
		t.Setenv("PATH", filepath.Dir(installed))
		t.Setenv("JAVA_HOME", "")
		got, err := (&Cache{Dir: t.TempDir(), Log: t.Logf}).Java(t.Context())
		if usable && (err != nil || got != installed) || !usable && !errors.Is(err, exec.ErrNotFound) {
			t.Errorf("%s: got %q, %v; want usable = %v", script, got, err, usable)
		}
	}
}

func TestJavaAndMavenFromConda(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Setenv("JAVA_HOME", t.TempDir())
	t.Setenv("MAVEN_OPTS", os.Getenv("MAVEN_OPTS")+" -Dmaven.repo.local="+t.TempDir()) // so that Maven has to download
	cache := &Cache{Dir: t.TempDir(), Log: t.Logf}
	java, err := cache.Java(t.Context())
	must.OK(t, err)
	if !strings.HasPrefix(java, cache.Dir) {
		t.Errorf("got %s, want a program in the cache", java)
	}
	must.OK(t, exec.CommandContext(t.Context(), java, "-version").Run())
	dir := t.TempDir()
	must.OK(t, cache.maven(t.Context(), "dependency:copy", "-Dartifact=junit:junit:4.13.2", "-DoutputDirectory="+dir))
	_, err = os.Stat(filepath.Join(dir, "junit-4.13.2.jar"))
	must.OK(t, err)
}
