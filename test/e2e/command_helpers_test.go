package e2e

import (
	"encoding/json"
	"fmt"
	"html"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// run runs a command of the binary to its end.
func (o *outbox) run(args ...string) (stdout, stderr string, code int) {
	o.t.Helper()
	return o.runPlain(append(args, o.flags()...)...)
}

// runJSON is run with JSON output. status then writes whole hints to stderr, because it prints no "Next:" line.
func (o *outbox) runJSON(args ...string) (stdout, stderr string, code int) {
	o.t.Helper()
	return o.run(append(args, "-o", "json")...)
}

// runPlain runs a command of the binary, without the outbox's own flags.
func (o *outbox) runPlain(args ...string) (stdout, stderr string, code int) {
	o.t.Helper()
	if len(args) > 0 && args[0] == "run" { // another test may have the default port; a later flag wins
		args = slices.Concat([]string{"run", "--admin-listen", "127.0.0.1:0"}, args[1:])
	}
	ran, err := runner.Command(testkit.Context(o.t), binary(o.t, false), nil, args...)
	if ran.Code < 0 {
		o.t.Fatal(err)
	}
	return plain(ran.Stdout, args), plain(ran.Stderr, args), ran.Code
}

// plain takes out of a text what walpost adds to the commands in its hints: those of the process's own flags that tell which relay
// is meant.
func plain(text string, args []string) string {
	all, without := "", "" // a command that names the source itself gets the others
	for _, name := range []string{"config", "debezium", "worker", "source", "slot", "publication", "mark-column", "shares", "table"} {
		added := ""
		for i, arg := range args {
			value, given := strings.CutPrefix(arg, "--"+name+"=")
			if arg == "--"+name && i+1 < len(args) {
				value, given = args[i+1], true
			}
			switch {
			case !given:
			case name == "table" && !strings.Contains(value, "."):
				added += " --table public." + value
			case name == "table":
				added += " --table " + value
			default: // the last one wins
				added = " --" + name + " " + value
			}
		}
		if all += added; name != "source" {
			without += added
		}
	}
	for _, added := range []string{all, without} {
		if added != "" {
			text = strings.ReplaceAll(text, added, "")
		}
	}
	return withoutSettings(text, args)
}

// withoutSettings takes the process's other settings out of the commands in a text, where they follow the subcommand.
func withoutSettings(text string, args []string) string {
	var settings []string
	for _, o := range config.Options() {
		given := func(arg string) bool { return arg == "--"+o.Flag || strings.HasPrefix(arg, "--"+o.Flag+"=") }
		if !slices.ContainsFunc(args, given) || slices.Contains([]string{"source", "slot", "shares", "snapshot", "sink"}, o.Flag) {
			continue // a hint may name these with a value of its own
		}
		value := ` (?:'[^']*'|[\w./:-]*[\w])`
		if o.Kind() == config.Bool {
			value = `(?:=\w+)?`
		}
		settings = append(settings, " --"+o.Flag+value)
	}
	if len(settings) == 0 {
		return text
	}
	slices.Reverse(settings) // --quarantine-max-events before --quarantine
	return regexp.MustCompile(`(walpost(?: [a-z][a-z-]*)+)(?:`+strings.Join(settings, "|")+`)+`).ReplaceAllString(text, "$1")
}

// must is run for what has to succeed.
func (o *outbox) must(args ...string) string {
	o.t.Helper()
	stdout, stderr, code := o.run(args...)
	if code != 0 {
		o.t.Fatalf("walpost %s: exit %d\n%s%s", strings.Join(args, " "), code, stdout, stderr)
	}
	return stdout
}

const checkPassword = "s3cr3t-of-the-relay"

// checker runs "walpost check" and compares its lines with those of a sound installation.
type checker struct {
	*outbox
	args []string
	base map[string]checkLine
}

func lineKey(code, subject string) string { return strings.TrimSpace(code + " " + subject) }

// lines runs the check; a later flag wins. It also verifies the exit code, and that no secret is shown.
func (c *checker) lines(flags ...string) (lines map[string]checkLine, skipped map[string]bool) {
	c.t.Helper()
	stdout, stderr, code := c.runPlain(slices.Concat([]string{"check", "-o", "json"}, c.args, flags)...)
	var report struct {
		Lines      []checkLine `json:"findings"`
		NotChecked []checkLine `json:"not_checked"`
	}
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		c.t.Fatalf("check %q: exit %d\n%s%s", flags, code, stdout, stderr)
	}
	if failed := slices.ContainsFunc(report.Lines, func(l checkLine) bool { return l.Severity == health.Fail }); failed && code != 3 || !failed && code != 0 {
		c.t.Errorf("check %q: exit %d, although failed is %t", flags, code, failed)
	}
	if strings.Contains(stdout+stderr, checkPassword) || strings.Contains(stdout+stderr, kafkaserver.Password) {
		c.t.Errorf("check %q shows a secret:\n%s%s", flags, stdout, stderr)
	}
	lines, skipped = map[string]checkLine{}, map[string]bool{}
	for _, l := range report.Lines {
		lines[lineKey(l.Code, l.Subject)] = l
		if (l.Next == nil) != (l.Severity == health.Pass) {
			c.t.Errorf("a fix belongs to exactly the lines that do not pass: %+v", l)
		}
	}
	for _, s := range report.NotChecked {
		skipped[lineKey(s.Code, s.Subject)] = true
	}
	return lines, skipped
}

// sound requires that every line is checked and passes, and keeps the lines.
func (c *checker) sound(args ...string) {
	c.t.Helper()
	c.args = args
	lines, skipped := c.lines()
	for _, l := range lines {
		if l.Severity != health.Pass || len(skipped) > 0 {
			c.t.Fatalf("a sound installation has %+v, and skips %v", l, skipped)
		}
	}
	c.base = lines
}

// only requires that exactly one line does not pass, and that the named ones are reported as not checked.
func (c *checker) only(key string, severity health.Severity, notChecked []string, flags ...string) checkLine {
	c.t.Helper()
	lines, skipped := c.lines(flags...)
	if lines[key].Severity != severity {
		c.t.Errorf("%s is %+v, want %s", key, lines[key], severity)
	}
	for other, l := range lines {
		if other != key && l.Severity != health.Pass {
			c.t.Errorf("breaking %s also changes %+v", key, l)
		}
	}
	if got := slices.Sorted(maps.Keys(skipped)); !slices.Equal(got, slices.Sorted(slices.Values(notChecked))) {
		c.t.Errorf("breaking %s skips %q, want %q", key, got, notChecked)
	}
	for other, l := range c.base {
		if _, there := lines[other]; !there && len(skipped) == 0 {
			c.t.Errorf("breaking %s drops %+v", key, l)
		}
	}
	c.t.Logf("%s: %s\n    %s", key, lines[key].Text, lines[key].Next)
	return lines[key]
}

// await waits until a change on a server shows in a line.
func (c *checker) await(key string, severity health.Severity) {
	c.t.Helper()
	testkit.AwaitWithin(c.t, time.Minute, key+" to be "+string(severity), func() bool {
		lines, _ := c.lines()
		return lines[key].Severity == severity
	})
}

// cleanupPlan is what "cleanup --plan" says of the one table.
type cleanupPlan struct {
	Rows    int            `json:"deletable_rows"`
	Kept    map[string]int `json:"kept_rows"`
	Blocked *string
}

func (o *outbox) planCleanup() cleanupPlan {
	o.t.Helper()
	stdout, stderr, _ := o.run("cleanup", "--retention-published", "24h", "--plan", "-o", "json")
	var plan struct{ Tables []cleanupPlan }
	if err := json.Unmarshal([]byte(stdout), &plan); err != nil || len(plan.Tables) != 1 {
		o.t.Fatalf("%v\n%s%s", err, stdout, stderr)
	}
	return plan.Tables[0]
}

// awaitDeletable waits until the relay has noted that so many rows are published.
func (o *outbox) awaitDeletable(rows int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d rows that may go", rows), func() bool {
		// The newest rows are known to be published when others are.
		o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'tick', 'x', 'Tick', '{}', now())`)
		return o.planCleanup().Rows == rows
	})
}

// kafkaOnly is what "walpost kafka-only" lists, by the events' ids.
func (o *outbox) kafkaOnly() (ids []string) {
	o.t.Helper()
	out := o.must("kafka-only", "-o", "json")
	var report struct {
		Events int64
		List   []struct {
			EventID   string `json:"event_id"`
			Key       string
			Topic     string
			Partition int
			Offset    int64
			Uncertain bool
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		o.t.Fatalf("%v: %s", err, out)
	}
	records := o.read("order")
	for _, e := range report.List {
		at := slices.IndexFunc(records, func(r topic.Record) bool { return r.Partition == e.Partition && r.Offset == e.Offset })
		if at < 0 || e.Topic != o.topic("order") || eventID(records[at]) != e.EventID || string(records[at].Key) != e.Key || e.Uncertain {
			o.t.Errorf("%+v is not in Kafka, or not certain", e)
		}
		ids = append(ids, e.EventID)
	}
	slices.Sort(ids)
	return ids
}

// wantKafkaOnly demands that the events of these numbers, and no others, are known to be
// in Kafka only, and deals with them.
func (o *outbox) wantKafkaOnly(r *relay, numbers ...int) {
	o.t.Helper()
	testkit.Await(o.t, "the comparison with Kafka", func() bool {
		return strings.Contains(r.logText(), `"msg":"finished checking for events that exist only in Kafka"`)
	})
	var want []string
	for _, record := range o.read("order") {
		if slices.Contains(numbers, number(o.t, record)) {
			want = append(want, eventID(record))
		}
	}
	slices.Sort(want)
	if got := o.kafkaOnly(); !slices.Equal(got, want) || len(want) != len(numbers) {
		o.t.Errorf("listed %q, want %q", got, want)
	}
	r.awaitReady()
	_, stderr, code := o.run("status")
	if code != 3 || !strings.Contains(stderr, "not in this database any more") || !strings.Contains(stderr, "walpost kafka-only") {
		o.t.Errorf("status: exit %d\n%s", code, stderr)
	}
	o.must("kafka-only", "--close", "refunded")
	o.wantNothingKafkaOnly(r)
}

func (o *outbox) wantNothingKafkaOnly(r *relay) {
	o.t.Helper()
	r.awaitReady()
	o.must("status")
	if out := o.must("kafka-only"); out != "no event is known to be in Kafka only\n" {
		o.t.Errorf("kafka-only: %s", out)
	}
	if n := query[int](o, `select count(*) from walpost.checkpoint where slot like $1 || '%' and compare_to is not null`, o.slot); n != 0 {
		o.t.Error("still to be compared")
	}
}

// peeked is what "walpost peek -o json" prints.
type peeked struct {
	Events []struct {
		Quarantine *int64 `json:"quarantine_id"`
		EventID    string `json:"event_id"`
		Aggregate  string
		Topic      string
		Age        float64 `json:"age_seconds"`
		WaitsFor   string  `json:"waits_for"`
	}
	Slot struct{ Complete bool }
}

// peek gives event ids with what they wait for, in order.
func (o *outbox) peek(flags ...string) (p peeked, list []string) {
	o.t.Helper()
	out := o.must(append([]string{"peek", "-o", "json"}, flags...)...)
	must.OK(o.t, json.Unmarshal([]byte(out), &p))
	for _, e := range p.Events {
		list = append(list, e.EventID+" "+e.Aggregate+" "+e.Topic)
	}
	return p, list
}

// wantExit runs a command, and checks its exit code and that its output has a text.
func (o *outbox) wantExit(code int, text string, args ...string) {
	o.t.Helper()
	if stdout, stderr, got := o.run(args...); got != code || !strings.Contains(stdout+stderr, text) {
		o.t.Fatalf("%s: exit %d, want %d with %q:\n%s%s", args, got, code, text, stdout, stderr)
	}
}

// acknowledgeRouting waits until the relay has recorded its nth change of routing, and acknowledges it.
func (o *outbox) acknowledgeRouting(n int) {
	o.t.Helper()
	testkit.Await(o.t, "a change of routing", func() bool {
		return query[int](o, `select count(*)::int from walpost.operator_log where slot = $1 and outcome = 'routing changed'`, o.slot) >= n
	})
	o.must("maintenance", "acknowledge", "--reason", "intended")
}

// awaitRoutingRecorded waits until the operator log has a name or value of the routing.
func (o *outbox) awaitRoutingRecorded(value string) {
	o.t.Helper()
	testkit.Await(o.t, "the operator log to have "+value, func() bool {
		return query[bool](o, `select exists (select from walpost.operator_log where slot = $1 and $2 = any(arguments))`, o.slot, value)
	})
}

// situation is what status, the page and /readyz must say.
type situation struct {
	code   health.Code // of the verdict
	words  string      // in the first line
	reason health.Code // of /readyz; zero: it answers 200
}

var (
	pageVerdict = regexp.MustCompile(`(?s)data-code="(\w+)".*?<h1>(.*?)</h1>`)
	tags        = regexp.MustCompile(`<[^>]*>`)
)

// shows waits until all three agree on a situation, and returns the output of status. flags are for status.
func (o *outbox) shows(r *relay, want situation, flags ...string) (output string) {
	t := o.t
	t.Helper()
	testkit.Await(t, "the page and /readyz to show "+want.code.String(), func() bool {
		var ready struct{ Reason health.Code }
		code, body, err := r.get("/readyz")
		if err != nil || json.Unmarshal(body, &ready) != nil || ready.Reason != want.reason || (code == 200) != (want.reason == health.Code{}) {
			return false
		}
		_, body, _ = r.get("/")
		m := pageVerdict.FindStringSubmatch(string(body))
		return m != nil && m[1] == want.code.String() && strings.Contains(html.UnescapeString(tags.ReplaceAllString(m[2], "")), want.words)
	})
	command := append([]string{"status", "--admin-listen", r.Admin()}, flags...)
	stdout, stderr, exit := o.run(command...)
	t.Logf("%s%s", stdout, stderr)
	if first, _, _ := strings.Cut(stdout, "\n"); !strings.Contains(first, want.words) || (exit == 0) != (want.code == diagnose.OK) {
		t.Errorf("status exits with %d, and its first line must have %q", exit, want.words)
	}
	var report struct {
		Verdict  diagnose.Verdict
		Findings []health.Finding
	}
	data, _, _ := o.run(append(command, "-o", "json")...)
	must.OK(t, json.Unmarshal([]byte(data), &report))
	if report.Verdict.Code != want.code {
		t.Errorf("verdict %+v, want %s", report.Verdict, want.code)
	}
	for _, f := range report.Findings {
		if strings.Count(stdout+stderr, f.Text) > 1 {
			t.Errorf("said more than once: %s", f.Text)
		}
		if strings.Contains(stdout, "Next: "+f.Next.String()) && strings.Contains(stderr, "hint: "+f.Next.String()+"\n") {
			t.Errorf("the next step is repeated as a hint: %s", f.Next)
		}
	}
	return stdout + stderr
}

// initAs makes what a source needs in the database.
func (o *outbox) initAs(source string) *outbox {
	o.t.Helper()
	if source == "message" {
		o.table, o.source = "", source
		o.must("init")
		return o
	}
	o.polled = source == "poll"
	o.must("init", "--create-table")
	return o
}

// verified is what "verify -o json" says.
type verified struct {
	Events   int
	Deleted  int `json:"deleted_rows"`
	Counts   map[string]int
	Text     string
	Replay   string
	Gaps     []struct{ Reason string }
	Settled  []struct{ What, By, Reason string }
	Findings []struct {
		Kind      string
		ID        string `json:"event_id"`
		Topic     string
		Partition *int
		Offset    *int64
		Key       string
		Surplus   int
		Mend      string
	}
}

func (o *outbox) verify(code int, flags ...string) (v verified) {
	o.t.Helper()
	stdout, stderr, got := o.run(append([]string{"verify", "--settle", "0s", "-o", "json"}, flags...)...)
	if err := json.Unmarshal([]byte(stdout), &v); err != nil || got != code {
		o.t.Fatalf("verify: exit %d, want %d, %v\n%s%s", got, code, err, stdout, stderr)
	}
	return v
}

// awaitNewerTopics waits until the relay has searched the topics that are newer than a restored checkpoint.
func (o *outbox) awaitNewerTopics() {
	o.t.Helper()
	testkit.Await(o.t, "the search of the newer topics", func() bool {
		return query[bool](o, `select not exists (select from walpost.kafka_only where topic = '')`)
	})
}

// replayFound does what verify says below its findings.
func (o *outbox) replayFound() {
	o.t.Helper()
	stdout, _, code := o.run("verify", "--settle", "0s")
	_, command, found := strings.Cut(stdout, "publish the missing or wrong events, after the topics' existing records:\nwalpost ")
	if code != 3 || !found {
		o.t.Fatalf("exit %d:\n%s", code, stdout)
	}
	o.must(strings.Fields(command)...)
}

// says demands an exit code and words of a command, and gives all that it has printed.
func (o *outbox) says(code int, words string, command ...string) string {
	o.t.Helper()
	stdout, stderr, got := o.run(command...)
	if got != code || !strings.Contains(stdout+stderr, words) {
		o.t.Errorf("%v: exit %d, want %d and %q\n%s%s", command, got, code, words, stdout, stderr)
	}
	return stdout + stderr
}

// checkLine is a finding in the JSON of "walpost check".
type checkLine struct {
	health.Finding
	Code    string `json:"code"`
	Subject string `json:"subject"`
}
