package tracing

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/config"
)

// settings are what the OTEL_* variables select.
type settings struct {
	endpoint   *url.URL
	grpc, gzip bool
	headers    http.Header
	secrets    *regexp.Regexp // matches the parts of the headers' values; nil if there are none
	tls        config.TLS
	resource   map[string]string

	parentBased bool
	ratio       float64 // unless parentBased

	queueSize, batchSize int
	delay                time.Duration // between exports of incomplete batches
	requestTimeout       time.Duration
	exportTimeout        time.Duration // of a batch, with its retries
}

// defaultQueueSize is above the specification's 2048, because Kafka acknowledges thousands of events at once.
const defaultQueueSize = 16384

// environment holds the OTEL_* variables that have not been read yet. An empty variable counts as unset.
type environment struct {
	unread map[string]string
	log    *zap.Logger
}

type variable struct{ name, value string }

func newEnvironment(environ []string, log *zap.Logger) environment {
	e := environment{make(map[string]string), log}
	for _, item := range environ {
		if name, value, _ := strings.Cut(item, "="); strings.HasPrefix(name, "OTEL_") && strings.TrimSpace(value) != "" {
			e.unread[name] = strings.TrimSpace(value)
		}
	}
	return e
}

func (e environment) take(name string) variable {
	defer delete(e.unread, name)
	return variable{name, e.unread[name]}
}

// takeOTLP prefers an exporter's variable for traces to the one for all signals.
func (e environment) takeOTLP(suffix string) variable {
	general, traces := e.take("OTEL_EXPORTER_OTLP_"+suffix), e.take("OTEL_EXPORTER_OTLP_TRACES_"+suffix)
	if traces.value != "" {
		return traces
	}
	return general
}

func (e environment) unsupported(v variable, instead any) {
	e.log.Warn("unsupported value of an OpenTelemetry variable", zap.String("variable", v.name), zap.String("value", v.value), zap.String("using", fmt.Sprint(instead)))
}

// choice returns one of the choices, by default the first.
func (e environment) choice(v variable, choices ...string) string {
	value := cmp.Or(strings.ToLower(v.value), choices[0])
	if !slices.Contains(choices, value) {
		e.unsupported(v, choices[0])
		return choices[0]
	}
	return value
}

func (e environment) number(v variable, otherwise int) int {
	if n, err := strconv.Atoi(v.value); err == nil && n > 0 && n <= 1<<20 {
		return n
	}
	if v.value != "" {
		e.unsupported(v, otherwise)
	}
	return otherwise
}

func (e environment) milliseconds(v variable, otherwise int) time.Duration {
	return time.Duration(e.number(v, otherwise)) * time.Millisecond
}

// pairs parses "key=value,key=value". The error does not show the text, which can hold a secret.
func (v variable) pairs() (map[string]string, error) {
	pairs := make(map[string]string)
	for item := range strings.SplitSeq(v.value, ",") {
		if strings.TrimSpace(item) == "" {
			continue
		}
		key, encoded, found := strings.Cut(item, "=")
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if key = strings.TrimSpace(key); !found || err != nil || key == "" || strings.ContainsAny(key, " :") {
			return nil, fmt.Errorf("%s is not a comma-separated list of key=value with percent-encoded values", v.name)
		}
		pairs[key] = value
	}
	return pairs, nil
}

// settings returns nil if the variables turn tracing off.
func (e environment) settings(version string) (*settings, error) {
	exporters, endpoint := e.take("OTEL_TRACES_EXPORTER"), e.takeOTLP("ENDPOINT")
	names := strings.Fields(strings.ReplaceAll(strings.ToLower(cmp.Or(exporters.value, "otlp")), ",", " "))
	switch {
	case e.choice(e.take("OTEL_SDK_DISABLED"), "false", "true") == "true", slices.Contains(names, "none"):
		return nil, nil
	case !slices.Contains(names, "otlp"):
		return nil, fmt.Errorf("%s is %q, and only otlp is supported", exporters.name, exporters.value)
	case exporters.value == "" && endpoint.value == "":
		e.log.Info("tracing is off: OTEL_EXPORTER_OTLP_ENDPOINT is not set", zap.Strings("ignored", slices.Sorted(maps.Keys(e.unread))))
		return nil, nil
	case len(names) > 1:
		e.unsupported(exporters, "otlp")
	}
	s := &settings{
		grpc:    e.choice(e.takeOTLP("PROTOCOL"), "http/protobuf", "grpc") == "grpc",
		gzip:    e.choice(e.takeOTLP("COMPRESSION"), "none", "gzip") == "gzip",
		headers: http.Header{"User-Agent": {"walpost/" + version}},
		tls: config.TLS{
			Enabled: true, CAFile: e.takeOTLP("CERTIFICATE").value, CertFile: e.takeOTLP("CLIENT_CERTIFICATE").value, KeyFile: e.takeOTLP("CLIENT_KEY").value,
		},
		resource:       e.resource(version),
		queueSize:      e.number(e.take("OTEL_BSP_MAX_QUEUE_SIZE"), defaultQueueSize),
		batchSize:      e.number(e.take("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 512),
		delay:          e.milliseconds(e.take("OTEL_BSP_SCHEDULE_DELAY"), 5000),
		requestTimeout: e.milliseconds(e.takeOTLP("TIMEOUT"), 10000),
		exportTimeout:  e.milliseconds(e.take("OTEL_BSP_EXPORT_TIMEOUT"), 30000),
	}
	if (s.tls.CertFile == "") != (s.tls.KeyFile == "") {
		return nil, errors.New("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY must be set together")
	}
	s.parentBased, s.ratio = e.sampler()
	err := s.addHeaders(e.takeOTLP("HEADERS"))
	if err != nil {
		return nil, err
	}
	if s.endpoint, err = e.endpoint(endpoint, s.grpc); err != nil {
		return nil, err
	}
	if len(e.unread) > 0 {
		e.log.Warn("these OpenTelemetry variables have no effect", zap.Strings("variables", slices.Sorted(maps.Keys(e.unread))))
	}
	return s, nil
}

func (e environment) resource(version string) map[string]string {
	resource := map[string]string{"service.name": "walpost", "service.version": version}
	attributes, err := e.take("OTEL_RESOURCE_ATTRIBUTES").pairs()
	if err != nil {
		e.log.Warn("resource attributes are ignored", zap.Error(err))
	}
	maps.Copy(resource, attributes)
	resource["service.name"] = cmp.Or(e.take("OTEL_SERVICE_NAME").value, resource["service.name"])
	return resource
}

// sampler treats all parent-based samplers alike, because every span has a parent.
func (e environment) sampler() (parentBased bool, ratio float64) {
	switch e.choice(e.take("OTEL_TRACES_SAMPLER"), "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio", "always_on", "always_off", "traceidratio") {
	case "always_on":
		return false, 1
	case "always_off":
		return false, 0
	case "traceidratio":
		arg := e.take("OTEL_TRACES_SAMPLER_ARG")
		if ratio, err := strconv.ParseFloat(cmp.Or(arg.value, "1"), 64); err == nil && ratio >= 0 && ratio <= 1 {
			return false, ratio
		}
		e.unsupported(arg, 1)
		return false, 1
	}
	return true, 0
}

// endpoint returns the URL to post to.
func (e environment) endpoint(v variable, grpc bool) (*url.URL, error) {
	text := cmp.Or(v.value, "http://localhost:4318")
	if grpc {
		text = cmp.Or(v.value, "http://localhost:4317")
	}
	if grpc && !strings.Contains(text, "://") {
		text = "https://" + v.value
		if e.choice(e.takeOTLP("INSECURE"), "false", "true") == "true" {
			text = "http://" + v.value
		}
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("%s is not an http:// or https:// URL", v.name)
	case grpc:
		u.Path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	case v.name == "OTEL_EXPORTER_OTLP_ENDPOINT":
		u.Path = strings.TrimSuffix(u.Path, "/") + "/v1/traces"
	}
	return u, nil
}
