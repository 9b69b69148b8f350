package contract

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestPackagesRaiseTheAlerts gives the metrics of each framework to promtool, with deploy/consumer-alerts.yaml.
// The troubled consumer has parked, stale and expired events, and a partition that another instance keeps locked.
func TestPackagesRaiseTheAlerts(t *testing.T) {
	tier.Long(t, tier.Packages)
	t.Parallel()
	testkit.DependOn(t, root, "deploy")
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	promtool, err := cache.Promtool(testkit.Context(t))
	if err != nil {
		testkit.Missing(t, "promtool", err)
	}
	forEachPackage(t, func(t *testing.T, e command) {
		a := newArena(t, e)
		consumer, metrics := a.consumeWithMetrics()
		a.deliver(consumer, deposit("good", 1, oneDeposit))
		// The lag is measured at intervals, so it can still count the event that has just been applied.
		must.OK(t, consumer.await("the lag is 0", func() bool { return metrics.scrape().highest("lag_records") == 0 }))
		a.requireAlerts(promtool, metrics.await("messages_total", "parked", "lag_records", "missing_topics", "attempts_total", "process_seconds_count"))
		a.deliver(consumer, deposit("good", 1, oneDeposit), deposit("gap", 2, oneDeposit), deposit("failed", 1, "not JSON"))
		must.OK(t, consumer.stop())

		a.exec(`update parked_events set parked_at = now() - interval '1 hour'`)
		a.repeat([]topic.Record{inPartition(1, deposit("expired", 0, oneDeposit))})
		a.expireRecords()
		a.repeat([]topic.Record{deposit("locked", 0, oneDeposit), inPartition(2, deposit("other", 0, oneDeposit))})
		hanging := testkit.Connect(t, a.dsn)
		testkit.ExecOn(t, hanging, `begin; update consumer_starts set updated_at = now() where partition = 0`)
		consumer, metrics = a.consumeWithMetrics()
		must.OK(t, consumer.await("another partition continues", func() bool { return a.effects() == 2 }))
		a.requireLines(viewSQL, "good 1", "other 1")
		must.OK(t, consumer.await("the locked partition counts as blocked", func() bool {
			samples := metrics.scrape()
			return samples.highest("blocked_seconds") > 1 && samples.highest("lag_records") > 0 && samples.highest("parked") > 0
		}))
		a.requireAlerts(promtool, metrics.scrape(), "Blocked", "LostRecords", "ParkedEvents", "StaleEvents", "VersionGap")

		testkit.ExecOn(t, hanging, `rollback`)
		must.OK(t, consumer.await("the partition is opened", func() bool { return a.effects() == 3 }))
		must.OK(t, consumer.stop())
	})
}

func inPartition(partition int, record topic.Record) topic.Record {
	record.Partition = partition
	return record
}

// metricsPage is the address at which a consumer serves its metrics.
type metricsPage struct {
	consumer *process
	url      string
}

// samples are the values of walpost's metrics, by their names with labels.
type samples map[string]float64

const metricPrefix = "walpost_consumer_"

func (a *arena) consumeWithMetrics() (*process, metricsPage) {
	port, err := proc.ReservePort()
	must.OK(a.t, err)
	a.t.Cleanup(port.Release)
	path := "/metrics"
	if strings.HasPrefix(a.example.name, "Spring") {
		path = "/actuator/prometheus"
	}
	consumer := a.consumeWith(fmt.Sprint("METRICS_PORT=", port.Number))
	return consumer, metricsPage{consumer, fmt.Sprintf("http://127.0.0.1:%d%s", port.Number, path)}
}

// scrape returns no samples while the consumer does not listen yet.
func (p metricsPage) scrape() samples {
	t := p.consumer.t
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url, nil)
	must.OK(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	must.OK(t, err)
	found := samples{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, metricPrefix) {
			series, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
			found[series+"}"], err = strconv.ParseFloat(value, 64)
			must.OK(t, err)
		}
	}
	return found
}

// await returns the first samples that have all these metrics.
func (p metricsPage) await(names ...string) (found samples) {
	for _, name := range names {
		must.OK(p.consumer.t, p.consumer.await("the metric "+name, func() bool {
			found = p.scrape()
			return found.highest(name) >= 0
		}))
	}
	return found
}

// highest returns a metric's highest value, or -1 if it has none.
func (s samples) highest(name string) float64 {
	highest := -1.0
	for series, value := range s {
		if strings.HasPrefix(series, metricPrefix+name+"{") {
			highest = max(highest, value)
		}
	}
	return highest
}

// requireAlerts requires that exactly these alerts fire for the consumer, once the samples have not changed for 40 minutes.
func (a *arena) requireAlerts(promtool string, s samples, alerts ...string) {
	type object = map[string]any
	var input, firing []object
	for series, value := range s {
		input = append(input, object{"series": series, "values": strconv.FormatFloat(value, 'f', -1, 64) + "x40"})
	}
	for _, alert := range alerts {
		firing = append(firing, object{"labels": fmt.Sprintf(`{alertname="WalpostConsumer%s", consumer=%q}`, alert, a.name), "value": 1})
	}
	rules, err := filepath.Abs(filepath.Join(root, "deploy/consumer-alerts.yaml"))
	must.OK(a.t, err)
	query := object{"expr": `group by (alertname, consumer) (ALERTS{alertstate="firing"})`, "eval_time": "40m", "exp_samples": firing}
	test, err := json.Marshal(object{
		"rule_files": []string{rules},
		"tests":      []object{{"interval": "1m", "input_series": input, "promql_expr_test": []object{query}}},
	})
	must.OK(a.t, err)
	path := filepath.Join(a.t.TempDir(), "alerts.yaml")
	must.OK(a.t, os.WriteFile(path, test, 0o600))
	startProcess(a.t, nil, promtool, "test", "rules", path).must(0)
}
