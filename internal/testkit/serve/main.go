// Serve runs a server for the tests of the modules below this one, which cannot import the
// test kit: "serve postgres MAJOR" or "serve kafka". It prints how to reach it in one line,
// and ends with its standard input. "serve fetch-pgbouncer" only prints the paths of that program
// and of its libraries.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	say := func(format string, args ...any) { fmt.Fprintf(os.Stderr, "testkit: "+format+"\n", args...) }
	var address string
	var server io.Closer
	switch {
	case len(args) == 2 && args[0] == "postgres":
		major, err := strconv.Atoi(args[1])
		if err != nil {
			return err
		}
		s, err := pgserver.Start(ctx, pgserver.Options{Major: cmp.Or(major, pgserver.Default), FsyncOff: true, Log: say})
		if err != nil {
			return err
		}
		address, server = s.DSN("postgres"), s
	case len(args) == 1 && args[0] == "kafka":
		c, err := kafkaserver.Start(ctx, kafkaserver.Options{Release: os.Getenv("WALPOST_TEST_KAFKA"), Log: say})
		if err != nil {
			return err
		}
		address, server = strings.Join(c.Addr(), ","), c
	case len(args) == 1 && args[0] == "fetch-pgbouncer":
		return printPgBouncer(ctx, say)
	default:
		return errors.New("usage: serve postgres MAJOR | serve kafka | serve fetch-pgbouncer")
	}
	fmt.Println(address)
	_, err := io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, server.Close())
}

func printPgBouncer(ctx context.Context, say func(string, ...any)) error {
	user, err := proc.Unprivileged()
	if err != nil {
		return err
	}
	cache, err := fetch.Open(user, say)
	if err != nil {
		return err
	}
	program, libraries, err := cache.PgBouncer(ctx)
	if err != nil {
		return err
	}
	fmt.Println(program)
	fmt.Println(libraries)
	return nil
}
