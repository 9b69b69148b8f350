package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// requestTimeout of the relay for Kafka, but for one fault.
const requestTimeout = 3 * time.Second

// instance is a "walpost run" that is started again whenever it ends, as a
// container would be.
type instance struct {
	name     string
	binary   string
	admin    *proc.Port
	args     []string // without addresses and topic
	topic    string
	dsn      func(hosts string) string
	dsnFile  string
	mayAsk   func() bool // for an operator, by giving up
	logFile  string
	scans    *scans
	complain func(format string, args ...any)
	left     func(ctx context.Context, name string) // notes what a process left behind

	mu      sync.Mutex
	hosts   string
	brokers string
	timeout time.Duration // for a request to Kafka
	gaveUp  bool
	process *runner.Relay // nil: none runs
	ended   chan struct{} // closed when the end of process is noted
	wanted  bool
	starts  int
	codes   map[int]int
	waiting sync.WaitGroup
}

// newInstance is one that streams from target.
func newInstance(name, target string, b *bench) (*instance, error) {
	addr, err := b.recorder.listenTo(name, target)
	if err != nil {
		return nil, err
	}
	admin, err := proc.ReservePort()
	if err != nil {
		return nil, err
	}
	return &instance{
		hosts: addr, admin: admin, mayAsk: b.operated.Load, topic: topicOf + "<aggregate_type>",
		brokers: strings.Join(b.servers.kafka.SASLAddr(), ","), timeout: requestTimeout,
		dsn: func(hosts string) string {
			return b.servers.primary().DSNVia(hosts, database, relayRole, b.secrets.postgres()) + "&wal_sender_timeout=4000&connect_timeout=5"
		},
		dsnFile: filepath.Join(b.dir, name+".dsn"),
		name:    name, binary: b.servers.binary, logFile: filepath.Join(b.dir, name+".log"),
		scans: &b.scans, complain: b.complain, left: b.left, codes: map[int]int{},
		args: append(append([]string{"run"}, b.servers.flags()...),
			"--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", b.secrets.kafkaFile,
			"--poll-interval", "2s", "--drain-timeout", "10s", fmt.Sprint("--streaming=", b.opt.streams()),
			"--admin-listen", fmt.Sprintf("127.0.0.1:%d", admin.Number), "--log-format", "json", "--log-level", "debug",
		),
	}, nil
}

// start runs it until stop is called.
func (i *instance) start() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.wanted, i.gaveUp = true, false
	return i.launch()
}

// launch starts a process; i.mu is held.
func (i *instance) launch() error {
	if i.process != nil {
		return nil
	}
	if err := replaceFile(i.dsnFile, i.dsn(i.hosts)); err != nil {
		return err
	}
	i.mark("starts")
	process, err := runner.Start(proc.Spec{
		Path: i.binary, Dir: filepath.Dir(i.logFile), Log: i.logFile, Line: i.watchLine,
		Args: append(slices.Clone(i.args), "--dsn-file", i.dsnFile, "--brokers", i.brokers, "--kafka-request-timeout", i.timeout.String(), "--topic", i.topic),
		// In rounds of some minutes, more is held behind refused events than the default cap allows. No operator of the bench mends that.
		Env: append(os.Environ(), "WALPOST_QUARANTINE_IN_A_ROW=0", "WALPOST_QUARANTINE_TOPIC_MISSING_AFTER=1s", "WALPOST_QUARANTINE_MAX_EVENTS=5000000"),
	})
	if err != nil {
		return err
	}
	ended := make(chan struct{})
	i.process, i.ended = process, ended
	i.starts++
	i.waiting.Go(func() { i.wait(process, ended) })
	return nil
}

// watchLine collects the deduplication scans, and complains of what no relay may say.
func (i *instance) watchLine(line string) {
	if err := i.scans.watch(line); err != nil {
		i.complain("%s said %s: %v", i.name, line, err)
	}
	for _, bad := range []string{"panic:", "DATA RACE", "unexplained sequence error", "gap in the stream"} {
		if strings.Contains(line, bad) {
			i.complain("%s said: %s", i.name, line)
		}
	}
}

// mark writes a line of the bench into the log, between two processes.
func (i *instance) mark(what string) {
	log, err := os.OpenFile(i.logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		i.complain("log of %s: %v", i.name, err)
		return
	}
	defer log.Close()
	fmt.Fprintf(log, "=== %s %s\n", time.Now().UTC().Format(time.RFC3339Nano), what)
}

// wait starts the next process when this one has ended.
func (i *instance) wait(process *runner.Relay, ended chan struct{}) {
	<-process.Done()
	code := process.State().ExitCode()
	i.mark(fmt.Sprintf("process %d ended: %s", process.PID(), process.State()))
	i.mu.Lock()
	i.codes[code]++
	i.process = nil
	close(ended)
	if code == 4 || code == 2 {
		if code == 2 || !i.mayAsk() {
			i.complain("%s gave up with exit code %d", i.name, code)
		}
		i.wanted, i.gaveUp = false, i.wanted
	}
	wanted := i.wanted
	i.mu.Unlock()
	looking, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	i.left(looking, i.name)
	if !wanted {
		return
	}
	time.Sleep(200 * time.Millisecond) // as an orchestrator would
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.wanted {
		if err := i.launch(); err != nil {
			i.complain("start %s: %v", i.name, err)
		}
	}
}

// signal sends to the running process, if there is one, and returns what is
// closed when that has ended.
func (i *instance) signal(s syscall.Signal) (ended <-chan struct{}) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.process == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	_ = i.process.Signal(s)
	return i.ended
}

// connectTo restarts it with other hosts in its DSN, and returns those that it had.
func (i *instance) connectTo(hosts string) (before string) {
	i.mu.Lock()
	before, i.hosts = i.hosts, hosts
	i.mu.Unlock()
	<-i.signal(syscall.SIGTERM)
	return before
}

// configure restarts it with other settings for Kafka, and returns those that it had.
func (i *instance) configure(brokers string, timeout time.Duration) (string, time.Duration) {
	i.mu.Lock()
	brokers, i.brokers = i.brokers, brokers
	timeout, i.timeout = i.timeout, timeout
	i.mu.Unlock()
	<-i.signal(syscall.SIGTERM)
	return brokers, timeout
}

// endedWith is how often it ended with an exit code.
func (i *instance) endedWith(code int) int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.codes[code]
}

// stop ends it, softly if it goes.
func (i *instance) stop(ctx context.Context, s syscall.Signal) {
	i.mu.Lock()
	i.wanted = false
	i.mu.Unlock()
	ended := i.signal(s)
	select {
	case <-ended:
	case <-time.After(20 * time.Second):
		<-i.signal(syscall.SIGKILL)
	case <-ctx.Done():
		<-i.signal(syscall.SIGKILL)
	}
	i.waiting.Wait()
}

// tail of the log.
func (i *instance) tail(n int) string {
	if _, err := os.Stat(i.logFile); errors.Is(err, os.ErrNotExist) {
		return "" // it was never started
	}
	return proc.Tail(i.logFile, n)
}
