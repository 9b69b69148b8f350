package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

type dashboard struct {
	Panels     []panel
	Templating struct {
		List []struct{ Name, Type, Query string }
	}
}

type panel struct {
	Type, Title string
	Datasource  struct{ UID string }
	Targets     []struct{ Expr string }
	FieldConfig struct {
		Defaults struct {
			Thresholds struct {
				Steps []struct {
					Value *float64
					Color string
				}
			}
		}
	}
}

func readDashboard(t *testing.T) (d dashboard) {
	t.Helper()
	must.OK(t, json.Unmarshal([]byte(read(t, "grafana/walpost.json")), &d))
	if len(d.Panels) == 0 {
		t.Fatal("the dashboard has no panels")
	}
	return d
}

// TestDashboardNames checks that the metrics exist, and that an import has no data source or variable to fill in.
func TestDashboardNames(t *testing.T) {
	t.Parallel()
	d, text, reference := readDashboard(t), read(t, "grafana/walpost.json"), read(t, "../docs/reference/metrics.md")
	for _, name := range regexp.MustCompile(`walpost_\w+`).FindAllString(text, -1) {
		if !strings.Contains(reference, "| `"+strings.TrimSuffix(name, "_bucket")+"` |") {
			t.Errorf("there is no metric %s", name)
		}
	}
	defined := []string{"__rate_interval"}
	for _, v := range d.Templating.List {
		defined = append(defined, v.Name)
	}
	for _, m := range regexp.MustCompile(`\$\{?(\w+)`).FindAllStringSubmatch(text, -1) {
		if !slices.Contains(defined, m[1]) {
			t.Errorf("there is no variable %s", m[1])
		}
	}
	for _, p := range d.Panels {
		if p.Type != "row" && p.Datasource.UID != "${datasource}" {
			t.Errorf("%s has the data source %q", p.Title, p.Datasource.UID)
		}
	}
}

// prometheus answers the dashboard's queries, with the values of the dashboard's variables.
type prometheus struct {
	t         *testing.T
	addr      string
	variables []string
}

// startPrometheus scrapes each job's relays.
func startPrometheus(t *testing.T, jobs map[string][]string) *prometheus {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		cache, err := fetch.Open(proc.Self(), t.Logf)
		must.OK(t, err)
		promtool, err := cache.Promtool(testkit.Context(t))
		if err != nil {
			testkit.Missing(t, "prometheus", err)
		}
		program = filepath.Join(filepath.Dir(promtool), "prometheus")
	}
	config := "global: {scrape_interval: 1s}\nscrape_configs:\n"
	for job, relays := range jobs {
		config += fmt.Sprintf("- {job_name: %s, static_configs: [{targets: ['%s']}]}\n", job, strings.Join(relays, "', '"))
	}
	addr := "127.0.0.1:" + freePort(t)
	serve(t, program, "--config.file", tempFile(t, config), "--storage.tsdb.path", t.TempDir(), "--web.listen-address", addr)
	testkit.Await(t, "Prometheus", func() bool { return ok(addr, "/-/ready") })
	return &prometheus{t, addr, []string{"$__rate_interval", "1m"}}
}

type series struct {
	Metric map[string]string
	Value  [2]any
}

func (s series) number() float64 {
	n, err := strconv.ParseFloat(fmt.Sprint(s.Value[1]), 64)
	if err != nil {
		return math.NaN()
	}
	return n
}

// query returns the series that have a number.
func (p *prometheus) query(expr string) []series {
	p.t.Helper()
	expr = strings.NewReplacer(p.variables...).Replace(expr)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.PostForm("http://"+p.addr+"/api/v1/query", url.Values{"query": {expr}})
	must.OK(p.t, err)
	defer func() { _ = response.Body.Close() }()
	var answer struct {
		Error string
		Data  struct{ Result []series }
	}
	must.OK(p.t, json.NewDecoder(response.Body).Decode(&answer))
	if answer.Error != "" {
		p.t.Fatalf("%s: %s", expr, answer.Error)
	}
	return slices.DeleteFunc(answer.Data.Result, func(s series) bool { return math.IsNaN(s.number()) })
}

// alarms returns the color of each tile that its thresholds make neither green nor neutral.
func (p *prometheus) alarms(d dashboard) map[string]string {
	alarms := map[string]string{}
	for _, tile := range d.Panels {
		if tile.Type != "stat" {
			continue
		}
		steps := tile.FieldConfig.Defaults.Thresholds.Steps
		color := steps[0].Color
		for _, s := range p.query(tile.Targets[0].Expr) {
			for _, step := range steps[1:] {
				if s.number() >= *step.Value {
					color = step.Color
				}
			}
			if state := s.Metric["state"]; state == "waiting_for_slot" {
				alarms[tile.Title] = state
			}
		}
		if color != "green" && color != "text" {
			alarms[tile.Title] = color
		}
	}
	return alarms
}

// tableRow returns the values that the table of all relays has for a job and slot, in the order of its columns.
func (p *prometheus) tableRow(d dashboard, job, slot string) (row []float64) {
	table := d.Panels[slices.IndexFunc(d.Panels, func(p panel) bool { return p.Type == "table" })]
	for _, target := range table.Targets {
		for _, s := range p.query(target.Expr) {
			if maps.Equal(s.Metric, map[string]string{"job": job, "slot": slot}) {
				row = append(row, s.number())
			}
		}
	}
	return row
}

// TestDashboard runs each query on a Prometheus that scrapes a relay and its standby.
func TestDashboard(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	d := readDashboard(t)
	dsn := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: map[string]string{"max_slot_wal_keep_size": "10GB"}}).DSN("postgres")
	name, env := named("dashboard")
	walpost := newProgram(t, append(env, "WALPOST_DSN="+dsn, "WALPOST_BROKERS="+strings.Join(testkit.Kafka(t).Addr(), ","),
		"WALPOST_POLL_INTERVAL=1s", "WALPOST_GUARD_WAL_BUDGET=20GiB", "WALPOST_RETENTION_PUBLISHED=1h", "WALPOST_RETENTION_INTERVAL=1s")...)
	walpost.must("init", "--create-table")
	testkit.Exec(t, dsn, "select pg_create_physical_replication_slot('other', true)")
	active := walpost.start("run")
	testkit.Await(t, "the relay", func() bool { return ok(active, "/readyz") })
	standby := walpost.start("run")
	testkit.Await(t, "the standby", func() bool { return ok(standby, "/readyz?standby=ok") })
	prom := startPrometheus(t, map[string][]string{"both": {active, standby}, "standby": {standby}})
	testkit.Await(t, "the scrapes", func() bool { return len(prom.query("walpost_ready")) == 3 })

	for _, v := range d.Templating.List {
		if v.Type != "query" {
			continue
		}
		want := map[string]string{"job": "both", "slot": name}[v.Name]
		m := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(v.Query)
		if m == nil || !slices.ContainsFunc(prom.query(m[1]), func(s series) bool { return s.Metric[m[2]] == want }) {
			t.Fatalf("%s does not offer %q", v.Query, want)
		}
		prom.variables = append(prom.variables, "$"+v.Name, want)
	}
	expect := func(p *prometheus, want map[string]string) {
		t.Helper()
		var got map[string]string
		defer func() { t.Logf("alarms: %v", got) }()
		testkit.Await(t, fmt.Sprint("the alarms ", want), func() bool { got = p.alarms(d); return maps.Equal(got, want) })
	}
	event := func(aggregate string, size int) {
		testkit.Exec(t, dsn, fmt.Sprintf(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), 'order', '%s', 'OrderPlaced', to_jsonb(repeat('x', %d)), now())`, aggregate, size))
	}
	event("1", 10)
	expect(prom, nil)
	expect(&prometheus{t, prom.addr, append([]string{"$job", "standby"}, prom.variables...)}, map[string]string{"Ready": "red", "State": "waiting_for_slot"})
	event("too large for Kafka", 2<<20)
	expect(prom, map[string]string{"Quarantined events": "orange"})
	if row := prom.tableRow(d, "both", name); len(row) != 5 || row[0] != 1 || row[3] != 0 || row[4] != 1 {
		t.Errorf("the table has %v for both relays, want ready, a lag, WAL, no gap and one quarantined event", row)
	}
	if row := prom.tableRow(d, "standby", name); len(row) == 0 || row[0] != 0 {
		t.Errorf("the table has %v for the job that is not selected, want not ready", row)
	}

	// These series exist only during faults that the test does not stage, so their queries need only be valid.
	faults := regexp.MustCompile(`events_ignored|publish_retries|wal_limit_reached|slot_holder_age`)
	var empty []string
	defer func() { t.Logf("queries without data: %q", empty) }()
	testkit.Await(t, "data for each query", func() bool {
		event("1", 10)
		empty = nil
		for _, p := range d.Panels {
			for _, target := range p.Targets {
				if len(prom.query(target.Expr)) == 0 && !faults.MatchString(target.Expr) {
					empty = append(empty, target.Expr)
				}
			}
		}
		return empty == nil
	})
	expect(prom, map[string]string{"Quarantined events": "orange"})
}
