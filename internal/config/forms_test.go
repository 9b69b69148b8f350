package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestDurationForms(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{
		"7d": 168 * time.Hour, "1w": 168 * time.Hour, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "1h30m": 90 * time.Minute,
		"1d 500ms": day + 500*time.Millisecond, "5min": 5 * time.Minute, "7 days": 7 * day, "1 day 12:00:00": 36 * time.Hour,
		"00:00:01.5": 1500 * time.Millisecond, "2D\r": 2 * day, "0": 0,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "7", "d", "1d12", "1M", "1y", "1 mon", "1,5d", "-1d", "99999999w", "106751d106751d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}

func TestTimeForms(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 30, 8, 0, 0, 0, time.UTC)
	for want, texts := range map[string][]string{
		"2026-12-23T08:00:00Z": {"7d", "1w", "168h", "7 days ago", "2026-12-23 08:00", "2026-12-23T09:00+01:00"},
		"2026-12-23T00:00:00Z": {"2026-12-23", "23.12.2026", "12/23/2026", "23/12/2026", "12-23-2026"},
		"2026-12-23T14:05:06Z": {
			"2026-12-23T14:05:06Z", "2026-12-23T14:05:06", "2026-12-23 14:05:06 UTC", " 2026-12-23 14:05:06+00\r", "2026-12-23 19:35:06+05:30",
			"2026-12-23 06:05:06-08", "2026-12-23 15:05:06 +0100 CET", "Wed Dec 23 14:05:06 UTC 2026", "23.12.2026 15:05:06 CET",
		},
		"2026-12-23T14:05:06.123456Z": {
			"2026-12-23T14:05:06.123456Z", "2026-12-23 14:05:06.123456", "2026-12-23 15:05:06.123456+01",
			"Wed Dec 23 09:05:06.123456 2026 EST", "Wed 23 Dec 14:05:06.123456 2026 UTC", "12/23/2026 14:05:06.123456 UTC",
		},
		"2026-12-30T07:59:00.25Z": {"07:59:00.250"},
		"2026-12-29T23:00:00Z":    {"23:00:00.000"},
	} {
		for _, text := range texts {
			if got, err := ParseTime(text, now); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
			}
		}
	}
	for text, want := range map[string]string{
		"01/02/2026 10:00:00 UTC": "2026-01-02 or 2026-02-01", "2026-12-23 14:05:06 IST": "no single time zone", "14:00": "a time of day or an age",
		"2026-12-23 02:05 PM": "PM", "2026-13-01": "not a time", "-5m": "not a time", "": "not a time",
	} {
		if got, err := ParseTime(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v, want an error with %q", text, got, err, want)
		}
	}
	if got, err := ParseTime("07:59:00.250", now.In(time.FixedZone("", 3600))); err == nil {
		t.Errorf("a log's time on a machine that is not in UTC: got %v", got)
	}
}

func TestCommandFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--wait=1d --plan=yes --from=a\r": "24h0m0s true a true",
		"--dry-run --since=a":             "0s true a true",
		"--dry-run=off":                   "0s false  false",
		"--from=a --since=a":              "0s false a true",
		"--from=a --since=b":              "--from names the same flag and has a different value",
		"--dry-run --plan=false":          "--dry-run names the same flag and has a different value",
		"--wait=soon":                     `"soon" is not a duration`,
	} {
		fs := pflag.NewFlagSet("", pflag.ContinueOnError)
		wait, plan, from := fs.Duration("wait", 0, ""), fs.Bool("plan", false, ""), fs.String("from", "", "")
		AcceptForms(fs)
		err := fs.Parse(strings.Split(args, " "))
		got := fmt.Sprintf("%v %t %s %t", *wait, *plan, *from, fs.Changed("from"))
		if err != nil {
			got = err.Error()
		}
		if !strings.HasSuffix(got, want) {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
}

func inEnv(pairs ...string) world { return world{environ: pairs} }

func inFile(text string, environ ...string) world {
	return world{files: map[string]string{DefaultFile: text}, environ: environ}
}

// login adds what a SASL password needs around it.
func (w world) login() world {
	w.args = append(w.args, "--kafka-sasl-mechanism=SCRAM-SHA-256", "--kafka-sasl-username=u")
	return w
}

func passwordFile(content string) world {
	return world{args: []string{"--kafka-sasl-password-file=p"}, files: map[string]string{"p": content}}.login()
}

// value returns an option's value without masking it.
func value(t *testing.T, cfg *Config, key string) string {
	t.Helper()
	for i, o := range Options() {
		if o.Name != key {
			continue
		}
		if p, ok := o.at(cfg).(*string); ok {
			return *p
		}
		return cfg.Settings()[i].Text()
	}
	t.Fatalf("no option %s", key)
	return ""
}

func warnings(list []Warning) string {
	var b strings.Builder
	for _, w := range list {
		b.WriteString(w.Text + "; " + w.Hint() + "\n")
	}
	return b.String()
}

func TestSettingsAsTyped(t *testing.T) {
	t.Parallel()
	const password = "kafka.sasl.password"
	for _, test := range []struct {
		world
		key, want string
		warning   string // a part of the warnings; empty if there are none
	}{
		{inEnv("WALPOST_KAFKA_TLS_ENABLED=true"), "kafka.tls.enabled", "true", ""},
		{inEnv("WALPOST_KAFKA_TLS_ENABLED=On", "WALPOST_KAFKA_TLS=yes"), "kafka.tls.enabled", "true", ""},
		{inEnv("\ufeffWALPOST_POSTGRES_SLOT=orders\r"), "postgres.slot", "orders", ""},
		{inEnv(`WALPOST_SLOT="orders" `), "postgres.slot", "orders", ""},
		{inEnv(`WALPOST_SLOT=""`), "postgres.slot", "walpost", ""},
		{world{args: []string{"--topic='a.<table>'\r"}}, "topic", "a.<table>", ""},
		{inEnv(`WALPOST_PUBLICATION="orders"`), "postgres.publication", `"orders"`, "quotes"},
		{inEnv(`WALPOST_PUBLICATION=orders # main`), "postgres.publication", "orders # main", "after #"},
		{inEnv(`WALPOST_TABLE='a.b'`), "postgres.tables", "a.b", ""},
		{inEnv(`WALPOST_TABLE="A"."B"`), "postgres.tables", `[{name: '"A"."B"'}]`, ""},
		{inEnv(`WALPOST_TABLE="a.b"`), "postgres.tables", `public."a.b"`, "quotes"},
		{inEnv(`WALPOST_SNAPSHOT_ORDER="Version"`), "postgres.snapshot_order", `"Version"`, ""},
		{inEnv(`WALPOST_POSTGRES_TABLES=[{name: a.b, columns: {id: uid}}]`), "postgres.tables", "[{name: a.b, columns: {id: uid}}]", ""},
		{inEnv(`WALPOST_BROKERS=["a:1", "b:2"]`), "kafka.brokers", "a:1, b:2", ""},
		{inEnv(`WALPOST_BROKERS="a:1","b:2"`), "kafka.brokers", "a:1, b:2", ""},
		{inEnv(`WALPOST_TOPICS_ALLOW=[a-c]x,y[0-9]`), "topics.allow", "['[a-c]x', 'y[0-9]']", ""},
		{inEnv("WALPOST_TOPICS_CREATE=yes", `WALPOST_TOPICS_CONFIGS={"retention.ms": 1}`), "topics.configs", "retention.ms=1", ""},
		{inEnv("WALPOST_LOG_LEVEL=WARNING"), "log.level", "warn", ""},
		{inEnv("WALPOST_GUARD_WAL_BUDGET=16777216"), "guard.wal_budget", "16MiB", ""},
		{inEnv("WALPOST_GUARD_WAL_BUDGET=2MiB"), "guard.wal_budget", "2MiB", ""},
		{inEnv("WALPOST_GUARD_WAL_BUDGET=50Gi"), "guard.wal_budget", "50GiB", ""},
		{inEnv("WALPOST_RETENTION_PUBLISHED=1w"), "retention.published", "168h", ""},
		{inEnv(`WALPOST_POSTGRES_DSN="host=db"`), "postgres.dsn", "host=db", ""},

		{inEnv("WALPOST_BROKERS=PLAINTEXT://a:1"), "kafka.tls.enabled", "false", ""},
		{inEnv("WALPOST_BROKERS=ssl://a:1,b"), "kafka.brokers", "a:1, b:9092", ""},
		{inEnv("WALPOST_BROKERS=SSL://a:1"), "kafka.tls.enabled", "true", ""},
		{inEnv("WALPOST_BROKERS=SASL_SSL://a:1"), "kafka.tls.enabled", "true", "kafka.sasl.mechanism is not set"},

		{inEnv("WALPOST_KAFKA_SASL_PASSWORD=a$b${HOME}\r", "HOME=x").login(), password, "a$b${HOME}", ""},
		{inEnv(`WALPOST_KAFKA_SASL_PASSWORD="hunter2"`).login(), password, `"hunter2"`, "quotes"},
		{passwordFile("\ufeffa b\r\n\r\n \n"), password, "a b", ""},
		{passwordFile("hunter2 \n"), password, "hunter2 ", "spaces"},
		{inFile("kafka:\n  sasl:\n    password: |\n      a$$b$C\n").login(), password, "a$$b$C", ""},
		{inFile("kafka.sasl.password: a${hunter2}").login(), password, "a${hunter2}", "is not set"},
		{inFile("kafka.sasl.password: ${P}", "P=a: #${Q}\nb: 'c\r", "Q=x").login(), password, "a: #${Q}\nb: 'c", ""},

		{world{files: map[string]string{"walpost.yml": "topic: a"}}, "topic", "a", ""},
		{world{files: map[string]string{"walpost.yml": "topic: a", DefaultFile: "topic: b"}}, "topic", "b", "walpost.yml is not read"},
		{inFile("\ufefftopic: a\r\n"), "topic", "a", ""},
		{inFile("kafka: {client_id: r-${WALPOST_POD}}", "WALPOST_POD=4"), "kafka.client_id", "r-4", ""},
		{inFile("kafka: {client_id: r${EMPTY}-${UNSET:-d}}", "EMPTY="), "kafka.client_id", "r-d", ""},
		{inFile("kafka.client_id: ${POD}"), "kafka.client_id", "${POD}", "walpost.yaml:1: kafka.client_id: environment variable POD is not set"},
		{inFile("kafka.client_id: ${POD} # ${OTHER}", "WALPOST_KAFKA_CLIENT_ID=a"), "kafka.client_id", "a", ""},
		{inFile("kafka.brokers: [${B}, c]", "B=a:1,b:2"), "kafka.brokers", "a:1, b:2, c:9092", ""},
		{inFile("kafka.client_id: ${env:POD}", "POD=4"), "kafka.client_id", "${env:POD}", "does not expand"},
		{inFile("quarantine.max_events: ${N}", "N=5"), "quarantine.max_events", "5", ""},
		{inFile("debezium.properties:\n  r: a.${routedByValue}", "routedByValue=x"), "debezium.properties", "{r: 'a.${routedByValue}'}", ""},
		{inFile(`quarantine: {max_events: "5"}`), "quarantine.max_events", "5", ""},
		{inFile("quarantine: {enabled: off}"), "quarantine.enabled", "false", ""},
		{inFile("kafka.brokers: a:1, b:2"), "kafka.brokers", "a:1, b:2", ""},
		{inFile("postgres.tables: a.b, c"), "postgres.tables", "a.b, public.c", ""},
		{inFile("topics.create: 'yes'\ntopics.configs: a=1,b=2"), "topics.configs", "a=1, b=2", ""},

		{inEnv("WALPOST_RETENTION=72h"), "retention.published", "0s", "WALPOST_RETENTION is not used; did you mean WALPOST_RETENTION_PUBLISHED?"},
		{inEnv("WALPOST_KAFKA_SSL_ENABLED=true"), "kafka.tls.enabled", "false", "did you mean WALPOST_KAFKA_TLS_ENABLED?"},
		{inEnv("WALPOST_DATABASE_URL=x"), "postgres.dsn", "", "did you mean WALPOST_DSN?"},
		{inEnv("WALPOST_ADMIN_PORT=1"), "admin.listen", ":8642", "WALPOST_ADMIN_PORT is not used"},
		{inEnv(
			"WALPOST_ORDERS_SERVICE_HOST=10.0.0.1", "WALPOST_ORDERS_SERVICE_PORT_ADMIN=1", "WALPOST_ORDERS_PORT=tcp://10.0.0.1:1",
			"WALPOST_PORT_1_TCP=tcp://10.0.0.1:1", "WALPOST_PORT_1_TCP_ADDR=10.0.0.1", "WALPOST_FAILPOINTS=x",
		), "admin.listen", ":8642", ""},
	} {
		cfg, err := test.load(t)
		if err != nil {
			t.Errorf("%q: %v", fmt.Sprint(test.world), err)
			continue
		}
		got, warned := value(t, cfg, test.key), warnings(cfg.Warnings)
		if got != test.want || !strings.Contains(warned, test.warning) || test.warning == "" && warned != "" || strings.Contains(warned, "hunter2") {
			t.Errorf("%q: got %q and warnings %q, want %q and %q", fmt.Sprint(test.world), got, warned, test.want, test.warning)
		}
	}
}

func TestSettingsThatAreRefused(t *testing.T) {
	t.Parallel()
	for want, w := range map[string]world{
		"WALPOST_SLOT and WALPOST_POSTGRES_SLOT name the same setting":         inEnv("WALPOST_SLOT=a", "WALPOST_POSTGRES_SLOT=b"),
		"WALPOST_DSN_FILE and WALPOST_POSTGRES_DSN_FILE name the same setting": inEnv("WALPOST_DSN_FILE=a", "WALPOST_POSTGRES_DSN_FILE=b"),
		"WALPOST_POSTGRES_DSN and WALPOST_DSN_FILE are both set":               inEnv("WALPOST_POSTGRES_DSN=host=a", "WALPOST_DSN_FILE=b"),
		`key "kafka.tls.enabled" is given twice`:                               inFile("kafka.tls.enabled: true\nkafka: {tls: {enabled: false}}"),
		"50GB (powers of 1000) or 50GiB (powers of 1024)":                      inEnv("WALPOST_GUARD_WAL_BUDGET=50G"),
		`"50000" is ambiguous`:                                                 inFile("guard: {wal_budget: 50000}"),
		`"16777215" is ambiguous`:                                              inEnv("WALPOST_GUARD_WAL_BUDGET=16777215"),
		"minutes or months":                                                    inEnv("WALPOST_RETENTION_PUBLISHED=3M"),
		"false contradicts SSL://":                                             inEnv("WALPOST_BROKERS=SSL://a", "WALPOST_KAFKA_TLS=no"),
		"mix SSL:// and PLAINTEXT":                                             inEnv("WALPOST_BROKERS=SSL://a,PLAINTEXT://b"),
		"WALPOST_TABLE:1: postgres.":                                           inEnv("WALPOST_TABLE=[{columns: {id: a}}]"),
		"not valid YAML":                                                       {args: []string{"--table=[a]", "--table=b"}},
	} {
		if _, err := w.load(t); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestEveryKeyIsAVariable(t *testing.T) {
	t.Parallel()
	owners := map[string]string{FileEnv: "the configuration file"}
	for _, o := range Options() {
		names := o.envNames("")
		if o.Secret {
			names = append(names, o.envNames("_FILE")...)
		}
		for _, name := range names {
			if other, taken := owners[name]; taken {
				t.Errorf("%s is a variable of both %s and %s", name, other, o.Name)
			}
			owners[name] = o.Name
		}
		name := "WALPOST_" + strings.ToUpper(strings.ReplaceAll(o.Name, ".", "_"))
		l := newLoader(Sources{Environ: []string{name + "=x"}})
		l.option(&o)
		if got := l.cfg.Origin(o.Name); got != "env "+name {
			t.Errorf("%s: origin %q with %s set", o.Name, got, name)
		}
	}
}

func TestBrokersPrefixIsTheOriginOfTLS(t *testing.T) {
	t.Parallel()
	cfg, err := inEnv("WALPOST_BROKERS=SSL://a").load(t)
	must.OK(t, err)
	if got := cfg.Origin("kafka.tls.enabled"); got != "env WALPOST_BROKERS" {
		t.Errorf("got origin %q", got)
	}
}
