//go:build containers

// Container runs a server in a container: "container postgres MAJOR" or "container kafka". It prints
// the server's address in one line, and stops the server when its standard input ends.
//
// It is the test kit's last resort, for machines that have a Docker engine but no other source of
// servers. Only shared servers can come from here, because a test cannot freeze or kill them.
// testcontainers' reaper removes what a killed owner leaves.
//
// It is a program behind a build tag so that other machines neither compile testcontainers nor link
// it into each test binary.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"
)

func main() {
	if err := serve(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, args []string) error {
	address, stop, err := start(ctx, args)
	if err != nil {
		return err
	}
	fmt.Println(address)
	_, err = io.Copy(io.Discard, os.Stdin)
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return errors.Join(err, stop(ctx))
}

func start(ctx context.Context, args []string) (address string, stop Stop, err error) {
	switch {
	case len(args) == 2 && args[0] == "postgres":
		major, err := strconv.Atoi(args[1])
		if err != nil {
			return "", nil, err
		}
		return Postgres(ctx, major)
	case len(args) == 1 && args[0] == "kafka":
		return Kafka(ctx)
	}
	return "", nil, errors.New("usage: container postgres MAJOR | container kafka")
}
