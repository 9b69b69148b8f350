package registry

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

const (
	lookUpInT   = "POST /apis/registry/v2/groups/default/artifacts/t-value/meta"
	lookUpInU   = "POST /apis/registry/v2/groups/default/artifacts/u-value/meta"
	registering = "POST /apis/registry/v2/groups/default/artifacts?"
	lostData    = "404 with a body"
)

// withClock gives a converter a clock, and returns the function that advances it.
func withClock(c *converter) func(time.Duration) {
	now := time.Unix(0, 0)
	c.now = func() time.Time { return now }
	return func(d time.Duration) { now = now.Add(d) }
}

// writtenID converts a value, and returns the last byte of its global id, or 0 if the schema is refused.
func writtenID(t *testing.T, c *converter) byte {
	t.Helper()
	_, _, err := c.Convert(nil, document, text("x"))
	e, failed := errors.AsType[*kafkaconnect.Error](err)
	if failed && e.SchemaRefused {
		return 0
	}
	if err != nil {
		t.Fatal(err)
	}
	return c.Headers()[0].Value[7]
}

// TestApicurioAsksAgain gets the id 1 in the topic t, and writes to the topic u after the registry has changed.
func TestApicurioAsksAgain(t *testing.T) {
	t.Parallel()
	const one, two, three = `{"globalId":1}`, `{"globalId":2}`, `{"globalId":3}`
	for name, test := range map[string]struct {
		registers, inT, inU, registration string
		want                              byte
	}{
		"unchanged":          {"true", one, three, three, 1},
		"another id":         {"true", two, three, three, 2},
		"registered again":   {"true", lostData, three, two, 2},
		"down":               {"true", "503", "503", "503", 1},
		"login refused":      {"true", "401", "401", "401", 1},
		"lost":               {"false", lostData, lostData, three, 0},
		"only in this topic": {"false", lostData, two, three, 2},
	} {
		r := script(t, map[string]string{lookUpInT: one, registering: one})
		c := onTopic(t, ClassApicurioAvro, apicurioPrefix+"url="+r.URL, apicurioPrefix+"auto-register="+test.registers)
		advance := withClock(c)
		writtenID(t, c)
		r.set(lookUpInT, test.inT)
		r.set(lookUpInU, test.inU)
		r.set(registering, test.registration)
		c.Topic("u")
		for _, want := range []byte{1, test.want, test.want} {
			advance(16 * time.Second)
			if got := writtenID(t, c); got != want {
				t.Errorf("%s, after %d s: got id %d, want %d", name, c.now().Unix(), got, want)
			}
		}
		if test.registers == "true" && strings.Contains(r.log(), "u-value") {
			t.Errorf("%s: the other topic's subject was used:\n%s", name, r.log())
		}
	}
}

// silenced is a registry that answers until it is made silent.
type silenced struct{ silent atomic.Bool }

func (s *silenced) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.silent.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(idsAnswer))}, nil
}

// TestSilentApicurioCostsOneSecond checks that an outage costs one wait in a period, however many schemas are cached.
func TestSilentApicurioCostsOneSecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := onTopic(t, ClassApicurioAvro, apicurioPrefix+"url=http://127.0.0.1:1")
		registry := &silenced{}
		c.store.(*apicurio).http = &http.Client{Transport: registry}
		for _, want := range []time.Duration{0, time.Second, time.Second} {
			began := time.Now()
			convert(t, c, document, text("x"))
			convert(t, c, raw, text("x"))
			if waited := time.Since(began); waited != want {
				t.Errorf("waited %s, want %s", waited, want)
			}
			time.Sleep(31 * time.Second)
			registry.silent.Store(true)
		}
	})
}

func TestRuleAddedLater(t *testing.T) {
	t.Parallel()
	const subjects, latest, config = "POST /subjects/", "GET /subjects/", "GET /config/"
	for mode, options := range map[string][]string{
		"register": nil, "lookup": {"auto.register.schemas=false"}, "latest": {"auto.register.schemas=false", "use.latest.version=true"},
	} {
		for name, test := range map[string]struct{ version, config, want string }{
			"in a new version":   {withRules(encrypt), "404", "refused"},
			"in the subject":     {plainAnswer, `{"defaultRuleSet":` + encrypt + `}`, "refused"},
			"registry is down":   {"503", "503", "written"},
			"subject is deleted": {lostData, "404", "written"},
		} {
			r := script(t, map[string]string{subjects: plainAnswer, latest: plainAnswer})
			c := onTopic(t, ClassConfluentAvro, append(options, "schema.registry.url="+r.URL)...)
			advance := withClock(c)
			for _, want := range []string{"written", "written", test.want, test.want} {
				if got := outcome(c); got != want {
					t.Errorf("%s, %s, after %d s: got %s, want %s", mode, name, c.now().Unix(), got, want)
				}
				r.set(subjects, test.version)
				r.set(latest, test.version)
				r.set(config, test.config)
				advance(3 * time.Minute)
			}
		}
	}
}
