package registry

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// TestWrongAnswer: what is no answer of a registry is not written into records.
func TestWrongAnswer(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{"no number": `{}`, "too long": `{"id": 1, "globalId": 1, "x": "` + strings.Repeat("x", 1<<20) + `"}`} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) }))
		for _, latest := range []string{"false", "true"} {
			for _, class := range []string{ClassConfluentAvro, ClassApicurioAvro} {
				c := start(t, class, kafkaconnect.RoleValue, map[string]string{
					"schema.registry.url": server.URL, "use.latest.version": latest, "auto.register.schemas": "false",
					"apicurio.registry.url": server.URL, "apicurio.registry.find-latest": latest,
				})
				c.Topic("t")
				_, _, err := c.Convert(nil, document, kafkaconnect.Value{Valid: true})
				if fault, ok := errors.AsType[*kafkaconnect.Error](err); !ok || !fault.Passing {
					t.Errorf("%s, %s, newest %s: %v", class, name, latest, err)
				}
			}
		}
		server.Close()
	}
}

// TestLongRefusal: a registry that refuses a schema with a long explanation has refused it. To ask again would hold all events.
func TestLongRefusal(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		_, _ = io.WriteString(w, `{"message": "`+strings.Repeat("x", 1<<20)+`"}`)
	}))
	defer server.Close()
	c := &client{http: server.Client(), bases: []string{server.URL + "/"}}
	_, err := c.ask(http.MethodPost, "", "{}", nil)
	if no, ok := errors.AsType[*refusal](err); !ok || no.status != http.StatusConflict || no.message != "409 Conflict" {
		t.Errorf("got %v", err)
	}
}

// silent never answers.
type silent struct{}

func (silent) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestSilentTokenEndpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // it fails where anything waits for ever
		c := &client{http: httpClient(nil, nil), bases: []string{"http://registry.example/"}}
		c.http.Transport = silent{}
		c.useTokens(c.http, "http://tokens.example/", "id", "secret", "")
		if _, err := c.ask(http.MethodGet, "", "", nil); err == nil {
			t.Error("there is an answer")
		}
		time.Sleep(patience) // the request for the token ends by itself
	})
}
