// Serve runs a server for the tests of the modules below this one, which cannot import the
// test kit: "serve postgres MAJOR" or "serve kafka". It prints how to reach it in one line,
// and ends with its standard input.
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

	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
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
	default:
		return errors.New("usage: serve postgres MAJOR | serve kafka")
	}
	fmt.Println(address)
	_, err := io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, server.Close())
}
