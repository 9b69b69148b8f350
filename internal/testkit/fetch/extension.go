package fetch

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// Extension is Debian's package of an extension for PostgreSQL 15, unpacked and not installed.
type Extension struct {
	Dir    string // with bin and lib
	Script string // the file that CREATE EXTENSION would run
}

// Partman returns pg_partman 4.
func (c *Cache) Partman(ctx context.Context) (Extension, error) {
	return c.debianExtension(ctx, "postgresql-15-partman", "pg_partman--4.*.sql")
}

// Repack returns pg_repack. Its program needs the machine's libpq.
func (c *Cache) Repack(ctx context.Context) (Extension, error) {
	return c.debianExtension(ctx, "postgresql-15-repack", "pg_repack--*.sql")
}

// debianExtension unpacks a package, and finds the installation script among the files that match a pattern.
func (c *Cache) debianExtension(ctx context.Context, pkg, pattern string) (Extension, error) {
	dir, err := c.Once(ctx, "debian-"+pkg, func(dir string) error {
		c.Log("fetching %s from Debian (once)", pkg)
		return unpackDebian(ctx, pkg, dir)
	})
	if err != nil {
		return Extension{}, err
	}
	scripts, err := filepath.Glob(filepath.Join(dir, "usr/share/postgresql/15/extension", pattern))
	isUpgrade := func(path string) bool { return strings.Count(filepath.Base(path), "--") > 1 }
	scripts = slices.DeleteFunc(scripts, isUpgrade)
	if err != nil || len(scripts) != 1 {
		return Extension{}, errors.Join(err, fmt.Errorf("expected one script %s in %s, found %q", pattern, pkg, scripts))
	}
	return Extension{Dir: filepath.Join(dir, "usr/lib/postgresql/15"), Script: scripts[0]}, nil
}
