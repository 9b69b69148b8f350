package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// serveAdmin runs an admin listener for a relay in the given state, and returns its address.
func serveAdmin(t *testing.T, live error, state health.Snapshot) string {
	t.Helper()
	server, err := admin.New(admin.Options{
		Listen: "127.0.0.1:0", Live: func() error { return live }, Snapshot: func() health.Snapshot { return state }, Metrics: metrics.New(metrics.Options{}),
	})
	must.OK(t, err)
	done := make(chan error)
	go func() { done <- server.Run(t.Context()) }()
	t.Cleanup(func() { must.OK(t, <-done) })
	return server.Addr()
}

// closedAddress returns a loopback address that refuses connections.
func closedAddress(t *testing.T) string {
	t.Helper()
	port, err := proc.ReservePort()
	must.OK(t, err)
	t.Cleanup(port.Release)
	return fmt.Sprintf("127.0.0.1:%d", port.Number)
}

func TestProbeExitCodes(t *testing.T) {
	t.Parallel()
	other := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	for name, test := range map[string]struct {
		args string
		want [3]int // by default, with --ready, with --standby-ok
	}{
		"streaming":      {serveAdmin(t, nil, health.Snapshot{Ready: true, StandbyReady: true}), [3]int{0, 0, 0}},
		"standby":        {serveAdmin(t, nil, health.Snapshot{State: health.WaitingForSlot, StandbyReady: true}), [3]int{0, 1, 0}},
		"stalled":        {serveAdmin(t, nil, health.Snapshot{State: health.Holding}), [3]int{0, 1, 1}},
		"hung":           {serveAdmin(t, errors.New("hung"), health.Snapshot{State: health.Holding}), [3]int{1, 1, 1}},
		"off":            {"OFF", [3]int{0, 0, 0}},
		"not running":    {closedAddress(t), [3]int{1, 1, 1}},
		"another server": {other(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }), [3]int{1, 1, 1}},
		"frozen":         {other(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }) + " --timeout 10ms", [3]int{1, 1, 1}},
		"random port":    {"127.0.0.1:0", [3]int{1, 1, 1}},
		"bad address":    {"8642", [3]int{1, 1, 1}},
		"bad timeout":    {"off --timeout 0s", [3]int{1, 1, 1}},
		"unknown flag":   {"off --redy", [3]int{1, 1, 1}},
	} {
		for i, flag := range []string{"", " --ready", " --standby-ok"} {
			got := execute(t, nil, strings.Fields("probe --timeout 1m --admin-listen "+test.args+flag)...)
			if got.code != test.want[i] || (got.stderr == "") != (got.code == 0) {
				t.Errorf("%s%s: got %+v, want exit code %d", name, flag, got, test.want[i])
			}
		}
	}
}

// TestProbeFindsTheListener gives probe what a health check has: a container's variables and files.
func TestProbeFindsTheListener(t *testing.T) {
	t.Parallel()
	open := serveAdmin(t, nil, health.Snapshot{State: health.Holding})
	closed := closedAddress(t)
	_, port, err := net.SplitHostPort(open)
	must.OK(t, err)
	files := map[string]string{
		"open.yaml":   fmt.Sprintf("admin: {listen: %q}\npostgres: {dsn_file: missing}\nmisspelt: 1", open),
		"off.yaml":    "admin: {listen: off}",
		"broken.yaml": "admin: {lisen: off}",
		"server.properties": "quarkus.http.port=" + port + `
debezium.sink.type=kafka
debezium.sink.kafka.producer.bootstrap.servers=` + closed + `
debezium.sink.kafka.producer.key.serializer=org.apache.kafka.common.serialization.StringSerializer
debezium.sink.kafka.producer.value.serializer=org.apache.kafka.common.serialization.StringSerializer
debezium.source.connector.class=io.debezium.connector.postgresql.PostgresConnector
debezium.source.topic.prefix=app
debezium.source.database.hostname=127.0.0.1
debezium.source.database.user=debezium
debezium.source.database.dbname=shop
debezium.source.plugin.name=pgoutput
debezium.source.table.include.list=public.outbox
debezium.transforms=outbox
debezium.transforms.outbox.type=io.debezium.transforms.outbox.EventRouter`,
	}
	const variable = "WALPOST_ADMIN_LISTEN="
	for _, test := range []struct{ main, env, args, want string }{ // want is empty for a failure
		{"/walpost run", variable + open, "", "live"},
		{"/walpost run", variable + ":" + port, "", "live"},
		{"/walpost run", variable + "0.0.0.0:" + port, "", "live"},
		{"/walpost run", variable + "[::]:" + port, "", "live"},
		{"/walpost run", variable + closed, "", ""},
		{"/walpost run", "WALPOST_CONFIG=off.yaml", "", "no_listener"},
		{"/walpost run", "WALPOST_DEBEZIUM=server.properties", "", "live"},
		{"/walpost run --topics-create --admin-listen " + open, variable + closed, "", "live"},
		{"/walpost run --admin-listen=" + closed, variable + "off", "", ""},
		{"/walpost run --admin-listen=off", "", "--admin-listen " + closed, ""},
		{"/walpost run --config off.yaml", "", "--config open.yaml", "live"},
		{"/walpost run --config broken.yaml", "", "", ""},
		{"/walpost --config open.yaml run", "", "", "live"},
		{"/sbin/docker-init -- /walpost run --admin-listen off", variable + closed, "", "no_listener"},
		{"tini -- gosu walpost walpost run --debezium server.properties", "", "", "live"},
		{"/walpost debezium takeover server.properties", "", "", "live"},
		{"/walpost debezium takeover server.properties", variable + closed, "", "no_listener"},
		{"/walpost debezium takeover server.properties", variable + closed, "--ready", ""},
		{"/walpost guard", variable + closed, "", "no_listener"},
		{"/walpost probe", variable + closed, "", ""},
		{"/sbin/init run --admin-listen off", variable + closed, "", ""},
	} {
		files["/proc/1/cmdline"] = strings.ReplaceAll(test.main+" ", " ", "\x00")
		var out strings.Builder
		root := newRootCommand(&app{App: command.App{Stdout: &out, Stderr: &out, Environ: []string{test.env}, ReadFile: func(name string) ([]byte, error) {
			if text, ok := files[name]; ok {
				return []byte(text), nil
			}
			return nil, fs.ErrNotExist
		}}})
		root.SetArgs(strings.Fields("probe --timeout 1m " + test.args))
		if err := root.ExecuteContext(t.Context()); strings.TrimSpace(out.String()) != test.want || (err != nil) != (test.want == "") {
			t.Errorf("%+v: got %q, %v", test, &out, err)
		}
	}
}
