package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// walpost is the product's binary with a connector's configuration.
type walpost struct {
	binary string
	dir    string
	java   int
	args   []string // further arguments
	port   *proc.Port

	takeover bool // it waits for Debezium to release its slot
	process  *runner.Relay
}

// reproduce is the flag that some configurations need, as the refusal says.
const (
	reproduce     = "--debezium-reproduce-debug-text"
	reproduceHint = "debezium.reproduce_debug_text"
)

// startWalpost starts it in a folder of its own, which holds its configuration and
// its log.
func startWalpost(binary, dir string, java int, connector connectorFile, brokers []string, args ...string) (*walpost, error) {
	w := &walpost{binary: binary, dir: dir, java: java, args: append([]string{"--topics-create"}, args...)}
	return w, w.open(connector, brokers)
}

// open writes the configuration and starts it.
func (w *walpost) open(connector connectorFile, brokers []string) error {
	content, err := json.MarshalIndent(connector, "", "  ")
	if err != nil {
		return err
	}
	worker := "bootstrap.servers=" + strings.Join(brokers, ",") + "\n"
	err = errors.Join(
		os.WriteFile(w.file("connector.json"), content, 0o600),
		os.WriteFile(w.file("worker.properties"), []byte(worker), 0o600),
	)
	if err != nil {
		return err
	}
	if w.port, err = proc.ReservePort(); err != nil {
		return err
	}
	if err := w.start(); err != nil {
		w.port.Release()
		return err
	}
	return nil
}

func (w *walpost) start() error {
	command := []string{"run", "--debezium"}
	if w.takeover {
		command = []string{"debezium", "takeover"}
	}
	var err error
	w.process, err = runner.Start(proc.Spec{
		Path: w.binary,
		Args: slices.Concat(command, []string{
			w.file("connector.json"), "--worker", w.file("worker.properties"), "--debezium-java-version", fmt.Sprint(w.java),
			"--admin-listen", fmt.Sprintf("127.0.0.1:%d", w.port.Number), "--log-format", "json", "--quarantine=false",
		}, w.args),
		Env: proc.Env(), Log: w.file("walpost.log"),
	})
	return err
}

// plan runs "takeover --plan". It is an error when that refuses a configuration with which run has worked.
func (w *walpost) plan(ctx context.Context) error {
	const refuses = 2
	ran, err := runner.Command(ctx, w.binary, proc.Env(), slices.Concat([]string{
		"debezium", "takeover", w.file("connector.json"), "--worker", w.file("worker.properties"), "--plan",
	}, w.args)...)
	if ran.Code >= 0 && ran.Code != refuses {
		return nil
	}
	return err
}

func (w *walpost) file(name string) string { return filepath.Join(w.dir, name) }

func (w *walpost) running() bool { return w.process.Running() }

// stop ends it softly, or hard if that takes too long.
func (w *walpost) stop(ctx context.Context) error { return w.process.Stop(ctx, 15*time.Second) }

func (w *walpost) close(ctx context.Context) error {
	defer w.port.Release()
	return errors.Join(w.process.Signal(syscall.SIGKILL), w.process.Wait(ctx))
}

// why it ended: the text of its error with the hint.
func (w *walpost) why() string {
	content, err := os.ReadFile(w.file("walpost.log"))
	if err != nil {
		return err.Error()
	}
	var lines []string
	for line := range bytes.Lines(content) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '{' && !bytes.HasPrefix(line, []byte("warning")) {
			lines = append(lines, string(line))
		}
	}
	if len(lines) == 0 {
		return "(it says nothing)"
	}
	return strings.Join(lines, " / ")
}

// hold is something that it will not publish: why; that one partition or topic
// does not move, and the others do; and that nothing else is on its way to Kafka.
type hold struct {
	why         string
	lane, still bool
}

// holds says whether it is in front of something that it will not publish.
func (w *walpost) holds(ctx context.Context) (h hold, holds bool) {
	status, err := w.process.Status(ctx)
	if err != nil {
		return h, false // it is starting, or has ended
	}
	stuck := 0
	for _, s := range status.Holds {
		// What passes is tried again for ever, and what is permanent once a minute.
		if s.Class != "passing" && time.Since(s.Since) > 500*time.Millisecond {
			stuck++
			h.why, h.lane = say(s.Reason, s.Detail, s.Hint), true
		}
	}
	outside := status.State == "holding" && status.Reason != nil && *status.Reason == "registry_unreachable"
	if outside {
		h.why = say(*status.Reason, status.Detail, status.Hint)
	}
	if status.Poison != nil {
		h.why = say(status.Poison.Reason, status.Detail, status.Hint)
	}
	h.still = status.InFlight.Events == 0 || status.InFlight.Partitions <= stuck
	return h, stuck > 0 || status.Poison != nil || outside
}

func say(reason string, more ...*string) string {
	for _, m := range more {
		if m != nil && !strings.Contains(reason, *m) {
			reason += "; " + *m
		}
	}
	return reason
}
