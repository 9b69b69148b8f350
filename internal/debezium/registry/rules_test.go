package registry

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// scripted is a registry that answers by the beginning of "METHOD /path?query". An
// answer that is a number is a status, and other requests get 404.
type scripted struct {
	*httptest.Server
	mu       sync.Mutex
	answers  map[string]string
	requests []string
}

func script(t *testing.T, answers map[string]string) *scripted {
	s := &scripted{answers: answers}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		body, _ := io.ReadAll(req.Body)
		request, answer := req.Method+" "+req.URL.RequestURI(), "404"
		s.requests = append(s.requests, request+" "+req.Header.Get("X-Registry-ArtifactId")+" "+string(body))
		for prefix, text := range s.answers {
			if strings.HasPrefix(request, prefix) {
				answer = text
			}
		}
		if answer == lostData {
			w.WriteHeader(http.StatusNotFound)
			answer = `{"error_code":404}`
		}
		if status, err := strconv.Atoi(answer); err == nil {
			w.WriteHeader(status)
			return
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *scripted) set(prefix, answer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers[prefix] = answer
}

func (s *scripted) log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.requests, "\n")
}

// onTopic starts a value converter for the topic t; options are NAME=VALUE.
func onTopic(t *testing.T, class string, options ...string) *converter {
	t.Helper()
	c := start(t, class, kafkaconnect.RoleValue, optionMap(options))
	c.Topic("t")
	return c.(*converter)
}

func optionMap(options []string) map[string]string {
	m := map[string]string{}
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		m[name] = value
	}
	return m
}

// outcome converts one value, and classifies the result.
func outcome(c *converter) string {
	out, _, err := c.Convert(nil, document, text("4111"))
	e, _ := errors.AsType[*kafkaconnect.Error](err)
	switch {
	case err == nil:
		return "written"
	case e == nil || len(out) > 0:
		return "unexpected: " + err.Error()
	case e.Passing:
		return "retried"
	case e.Refused && strings.Contains(e.Err.Error(), `rule "pii"`):
		return "refused"
	}
	return e.Err.Error()
}

const (
	encrypt     = `{"domainRules":[{"name":"pii","kind":"TRANSFORM","type":"ENCRYPT","mode":"WRITEREAD","tags":["PII"]}]}`
	plainAnswer = `{"id":7,"schema":"[\"null\",\"string\"]"}`
)

func withRules(set string) string {
	return strings.TrimSuffix(plainAnswer, "}") + `,"ruleSet":` + set + "}"
}

func TestRulesOnEveryPath(t *testing.T) {
	t.Parallel()
	const subjects, latest, byID, config = "POST /subjects/t-value", "GET /subjects/t-value/versions/latest", "GET /schemas/ids/7?subject=t-value", "GET /config/t-value?defaultToGlobal=true"
	for mode, options := range map[string][]string{
		"register": nil, "lookup": {"auto.register.schemas=false"}, "latest": {"auto.register.schemas=false", "use.latest.version=true"},
	} {
		for name, test := range map[string]struct {
			answer, path, more, want string
		}{
			"no rules":                {plainAnswer, config, `{"compatibilityLevel":"BACKWARD"}`, "written"},
			"in the answer":           {withRules(encrypt), config, "404", "refused"},
			"by id":                   {`{"id":7}`, byID, withRules(encrypt), "refused"},
			"default rule set":        {plainAnswer, config, `{"defaultRuleSet":` + encrypt + `}`, "refused"},
			"override rule set":       {plainAnswer, config, `{"overrideRuleSet":` + encrypt + `}`, "refused"},
			"configuration is denied": {plainAnswer, config, "403", "written"},
			"configuration is absent": {plainAnswer, config, "501", "written"},
			"configuration is down":   {plainAnswer, config, "503", "retried"},
			"schema by id is down":    {`{"id":7}`, byID, "503", "retried"},
		} {
			r := script(t, map[string]string{subjects: test.answer, latest: test.answer, test.path: test.more})
			for _, class := range []string{ClassConfluentAvro, ClassJSONSchema, ClassProtobuf} {
				if class == ClassProtobuf {
					r.set(latest, strings.Replace(test.answer, `[\"null\",\"string\"]`, "message M { string value = 1; }", 1))
				}
				c := onTopic(t, class, append(options, "schema.registry.url="+r.URL)...)
				for range 2 { // a refusal must not leave the schema in a cache
					if got := outcome(c); got != test.want {
						t.Errorf("%s, %s, %s: got %s, want %s", mode, name, class, got, test.want)
					}
				}
			}
			if strings.HasSuffix(name, "rule set") && strings.Contains(r.log(), "POST") {
				t.Errorf("%s, %s: the refused schema was sent", mode, name)
			}
		}
	}
}

func TestRulesThatApply(t *testing.T) {
	t.Parallel()
	set := func(list, rule, more string) string {
		return `{"` + list + `":[{"name":"pii","type":"ENCRYPT"` + rule + `}]` + more + `}`
	}
	for _, test := range []struct{ set, option, want string }{
		{set("domainRules", "", ""), "", "refused"},
		{set("encodingRules", `,"mode":"WRITE"`, ""), "", "refused"},
		{set("domainRules", "", `,"enableAt":"CLIENT"`), "", "refused"},
		{set("domainRules", "", `,"enableAt":"GATEWAY"`), "execution.environment=GATEWAY", "refused"},
		{set("domainRules", `,"disabled":true`, ""), "rule.executors.pii.disabled=false", "refused"},
		{encrypt, "rule.executors.other.disabled=true", "refused"},
		{encrypt, "rule.executors.pii.disabled=true", "written"},
		{encrypt, "rule.executors._ENCRYPT_.disabled=true", "written"},
		{encrypt, "rule.executors._default_.disabled=true", "written"},
		{set("domainRules", `,"disabled":true`, ""), "", "written"},
		{set("domainRules", `,"mode":"READ"`, ""), "", "written"},
		{set("migrationRules", `,"mode":"UPGRADE"`, ""), "", "written"},
		{set("domainRules", "", `,"enableAt":"GATEWAY"`), "", "written"},
		{"null", "", "written"},
	} {
		r := script(t, map[string]string{"POST /subjects/": withRules(test.set)})
		if got := outcome(onTopic(t, ClassConfluentAvro, "schema.registry.url="+r.URL, test.option)); got != test.want {
			t.Errorf("%s with %q: got %s, want %s", test.set, test.option, got, test.want)
		}
	}
}

func TestRuleAddedToLatestVersion(t *testing.T) {
	t.Parallel()
	r := script(t, map[string]string{"GET /subjects/": plainAnswer})
	c := onTopic(t, ClassConfluentAvro, "schema.registry.url="+r.URL, "auto.register.schemas=false", "use.latest.version=true", "latest.cache.ttl.sec=60")
	now := time.Unix(0, 0)
	c.now = func() time.Time { return now }
	for _, want := range []string{"written", "written", "refused"} {
		if got := outcome(c); got != want {
			t.Errorf("after %d s: got %s, want %s", now.Unix(), got, want)
		}
		r.set("GET /subjects/", withRules(encrypt))
		now = now.Add(40 * time.Second)
	}
}
