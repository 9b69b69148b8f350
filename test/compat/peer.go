package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/registry"
)

// peer runs corpora through Debezium, in one worker.
type peer struct {
	servers *servers
	lane    *lane // the worker's Kafka
	java    int
	version string // of Debezium; empty: that of the corpora
	process *debezium.Process
	keeper  *database

	requests sync.Mutex // Connect 3.6 can deadlock if one connector is created while another is deleted
}

// Debezium does not report when it has sent everything. A run waits up to lateRecords for the expected
// result, and then until no record has arrived for the length of silence.
const (
	silence     = time.Second
	lateRecords = 30 * time.Second
)

// expectation is the likely result of a run. It only decides how long the run waits.
type expectation struct {
	counts []int // records after each stage of the rows
	fails  bool
}

// startPeer starts the worker, with a connector that has nothing to do: a worker
// does not start without one, and others come and go by its REST interface.
func startPeer(ctx context.Context, s *servers, l *lane, o *options, dir string) (_ *peer, err error) {
	p := &peer{servers: s, lane: l, version: o.debezium}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.close(context.WithoutCancel(ctx)))
		}
	}()
	if p.java, err = javaVersion(ctx); err != nil {
		return nil, err
	}
	if p.keeper, err = s.newDatabase(ctx); err != nil {
		return nil, err
	}
	err = p.keeper.execute(ctx, "create table idle (id int primary key); create publication idle for table idle;"+
		"select pg_create_logical_replication_slot('"+p.keeper.slot+"', 'pgoutput')")
	if err != nil {
		return nil, err
	}
	config, err := debezium.Outbox(s.pg.DSN(p.keeper.name), p.keeper.slot, "idle", "public.idle")
	if err != nil {
		return nil, err
	}
	config["topic.prefix"] = "idle" // the JVM's beans are named by it
	if o.debezium == debezium.LastOfOne {
		config["database.server.name"] = "idle"
	}
	p.process, err = debezium.Start(ctx, debezium.Options{
		Name: "idle", Connector: inDialect(config, o.debezium), Brokers: l.brokers(), Dir: dir, Home: o.home, Version: o.debezium, Heap: "768m", Log: s.log,
		Worker: map[string]string{"offset.flush.interval.ms": "1000"},
		JVM:    []string{"-XX:TieredStopAtLevel=1"}, // runs are too short to gain from the optimizing compiler
	})
	return p, err
}

// javaVersion is that of the JVM that the worker runs on.
func javaVersion(ctx context.Context) (int, error) {
	java, err := kafkaserver.FindJava(ctx, nil)
	if err != nil {
		return 0, err
	}
	return fetch.JavaMajor(ctx, java)
}

func (p *peer) close(ctx context.Context) error {
	var err error
	if p.process != nil {
		err = p.process.Close()
	}
	if p.keeper != nil {
		err = errors.Join(err, p.keeper.drop(ctx))
	}
	return err
}

// run runs the inputs of a corpus, and gives what came of them as one.
func (p *peer) run(ctx context.Context, l *lane, in *corpus, expect expectation) (_ *corpus, err error) {
	if err := l.clear(ctx); err != nil {
		return nil, err
	}
	d, err := p.servers.newDatabase(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.drop(context.WithoutCancel(ctx))) }()
	if err := d.execute(ctx, in.table); err != nil {
		return nil, fmt.Errorf("%s: %w", partTable, err)
	}
	began := time.Now().UnixMilli()
	c := *in
	c.records = nil
	c.outcome = outcome{Java: p.java, Debezium: p.version}
	schemas := registry.Start(in.outcome.Registry)
	defer schemas.Close()
	// Offsets are kept by name.
	name := testkit.Unique("compat")
	if rejected, err := p.create(ctx, l, name, located(d.rewritten(in.connector.Config), schemas)); err != nil || rejected != "" {
		c.outcome.State, c.outcome.Message = stateRejected, rejected
		return &c, err
	}
	defer func() {
		err = errors.Join(err, p.rest(context.WithoutCancel(ctx), http.MethodDelete, "/"+name, nil, nil))
	}()
	if err := p.follow(ctx, l, d, name, in.stages(), expect); err != nil {
		return nil, err
	}
	if c.records, err = l.quiet(ctx, silence); err != nil {
		return nil, err
	}
	for i := range c.records {
		r := &c.records[i]
		r.Value = renamed(r.Value, d.name, in.connector.Config["database.dbname"])
	}
	state, trace, err := p.status(ctx, name)
	c.outcome.State, c.outcome.Message, c.outcome.Records = state, errorLines(trace), len(c.records)
	c.outcome.Registry, c.outcome.Schemas = in.outcome.Registry, registered(schemas)
	for i, isClock := range clocks(&c) {
		if at := c.records[i].Timestamp; isClock || at >= began && at <= time.Now().UnixMilli() {
			c.records[i].Timestamp = clockTime
		}
	}
	return &c, err
}

// follow writes the rows, and waits for the connector after each stage.
func (p *peer) follow(ctx context.Context, l *lane, d *database, name string, stages []string, expect expectation) error {
	awaitUnlessFailed := func(what string, cond func() (bool, error)) error {
		return testkit.AwaitFor(ctx, patience, 500*time.Millisecond, what, func() (bool, error) {
			if done, err := cond(); done || err != nil {
				return done, err
			}
			state, _, err := p.status(ctx, name)
			return err == nil && state == debezium.StateFailed, nil
		})
	}
	if err := awaitUnlessFailed("Debezium to read its slot", func() (bool, error) { return d.streaming(ctx) }); err != nil {
		return err
	}
	for i, stage := range stages {
		if err := d.execute(ctx, stage); err != nil {
			return fmt.Errorf("%s: %w", partRows, err)
		}
		late, last := time.Now().Add(lateRecords), i >= len(expect.counts)-1
		err := awaitUnlessFailed("Debezium's records", func() (bool, error) {
			if last && expect.fails {
				return time.Now().After(late), nil
			}
			count, err := l.count(ctx)
			return count >= max(expect.counts[i], 1) || time.Now().After(late), err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// create creates a connector; rejected is what Connect's validation says.
func (p *peer) create(ctx context.Context, l *lane, name string, config map[string]string) (rejected string, err error) {
	config = maps.Clone(config)
	config["name"] = name
	config["producer.override.bootstrap.servers"] = strings.Join(l.brokers(), ",")
	config["admin.override.bootstrap.servers"] = strings.Join(l.brokers(), ",")
	config["custom.metric.tags"] = "run=" + name // connectors with one topic.prefix would wait for each other's JMX names
	err = p.rest(ctx, http.MethodPost, "", connectorFile{name, config}, nil)
	var refusal *restError
	if errors.As(err, &refusal) && refusal.status == http.StatusBadRequest {
		return refusal.message, nil
	}
	return "", err
}

func (p *peer) status(ctx context.Context, name string) (state, trace string, err error) {
	type part struct{ State, Trace string }
	var body struct {
		Connector part
		Tasks     []part
	}
	if err := p.rest(ctx, http.MethodGet, "/"+url.PathEscape(name)+"/status", nil, &body); err != nil {
		return "", "", err
	}
	if len(body.Tasks) == 0 || body.Connector.State == debezium.StateFailed {
		return body.Connector.State, body.Connector.Trace, nil
	}
	return body.Tasks[0].State, body.Tasks[0].Trace, nil
}

var errorLine = regexp.MustCompile(`^(Caused by: )?[a-z]+(\.[A-Za-z$]+)+(Exception|Error)`)

// errorLines are the message of a stack trace and its causes.
func errorLines(trace string) string {
	var lines []string
	for line := range strings.Lines(trace) {
		if errorLine.MatchString(line) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return strings.Join(lines, "\n")
}

// restError is an answer of Connect's that is no success.
type restError struct {
	status  int
	message string
}

func (e *restError) Error() string { return fmt.Sprintf("Connect answers %d: %s", e.status, e.message) }

// rest asks Connect about connectors.
func (p *peer) rest(ctx context.Context, method, path string, body, into any) error {
	p.requests.Lock()
	defer p.requests.Unlock()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	content, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, p.process.URL()+"/connectors"+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if content, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		var said struct{ Message string }
		_ = json.Unmarshal(content, &said)
		return &restError{response.StatusCode, said.Message}
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(content, into)
}
