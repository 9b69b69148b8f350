package main

import (
	"strings"
	"testing"
)

func TestLocateRefusesInvalidFlags(t *testing.T) {
	t.Parallel()
	env := []string{"WALPOST_DSN=postgres://127.0.0.1:1/shop", "WALPOST_BROKERS=127.0.0.1:1"}
	for _, flags := range []string{
		"", "--aggregate order", "--aggregate order/1 --event 1", "--event 1 --from soon", "--event 1 --in-topic a/b",
		"--aggregate order/1 --aggregate order/2", "--event 1 --event 2", "--event 1 --from 2999-01-01",
		"--event 1 --by-version", "--event 1 --consumer billing --consumer-dsn mysql://u:hunter2@127.0.0.1:1",
	} {
		got := execute(t, env, strings.Fields("locate "+flags)...)
		if got.code != 2 || strings.Contains(got.stderr, "hunter2") {
			t.Errorf("%q: %+v", flags, got)
		}
	}
	env = append(env, "WALPOST_CONSUMER_DSN=mysql://127.0.0.1:1")
	if got := execute(t, env, "locate", "--event", "1", "--consumer", "billing"); got.code != 2 {
		t.Errorf("an invalid DSN in the environment: %+v", got)
	}
}
