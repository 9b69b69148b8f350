package registry

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/registry"
)

// delayed answers after the time that the host's name gives, with that name.
type delayed struct{}

func (delayed) RoundTrip(r *http.Request) (*http.Response, error) {
	delay, err := time.ParseDuration(r.URL.Host)
	if err != nil {
		return nil, err
	}
	select {
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(delay):
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(r.URL.Host))}, nil
	}
}

func TestSlowRegistry(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		hosts, want      string
		shutdown         time.Duration
		reported, waited time.Duration
	}{
		{"4s 1s", "4s", time.Hour, 0, 4 * time.Second},
		{"59s", "59s", time.Hour, overdue, 59 * time.Second},
		{"61s", "", time.Hour, overdue, time.Minute},
		{"61s 1s", "1s", time.Hour, overdue, 6 * time.Second},
		{"7s down", "7s", time.Hour, overdue, 7 * time.Second},
		{"down 1s", "1s", time.Hour, 0, time.Second},
		{"down down", "", time.Hour, 0, 0},
		{"59s", "", 8 * time.Second, overdue, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), test.shutdown)
			defer cancel()
			began, open := time.Now(), 0
			var reported time.Duration
			c := &client{http: &http.Client{Transport: delayed{}}, caller: &kafkaconnect.Caller{Context: ctx, OnSlow: func(error) func() {
				reported = time.Since(began)
				open++
				return func() { open-- }
			}}}
			for host := range strings.FieldsSeq(test.hosts) {
				c.bases = append(c.bases, "http://"+host+"/")
			}
			text, err := c.ask(http.MethodGet, "", "", nil)
			if waited := time.Since(began); string(text) != test.want || (err == nil) != (test.want != "") || reported != test.reported || waited != test.waited || open != 0 {
				t.Errorf("%s: %q and %v after %s, reported after %s, %d open reports", test.hosts, text, err, waited, reported, open)
			}
		})
	}
}

// answering returns the address of a server that gives every request the same response.
func answering(t *testing.T, status int, body string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestOutageOrRefusal(t *testing.T) {
	t.Parallel()
	const own, gateway, page = `{"error_code":40301,"message":"no"}`, `{"message":"Forbidden"}`, "<html>"
	working := registry.Start(nil)
	defer working.Close()
	for _, test := range []struct {
		status int
		body   string
		outage bool
	}{
		{401, own, true}, {407, page, true}, {403, gateway, true}, {404, page, true}, {302, "", true},
		{403, own, false}, {404, own, false}, {409, own, false}, {413, page, false}, {422, own, false},
	} {
		address := answering(t, test.status, test.body)
		for _, options := range []map[string]string{
			{"schema.registry.url": address},
			{"schema.registry.url": address, "subject.name.strategy.fallback.type": "NONE"},
		} {
			_, _, err := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, options).Convert(nil, document, text("x"))
			if e, ok := errors.AsType[*kafkaconnect.Error](err); !ok || e.Passing != test.outage || e.SchemaRefused == test.outage {
				t.Errorf("%d %s, %v: %#v", test.status, test.body, options, err)
			}
		}
		c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{"schema.registry.url": address + "," + working.URL})
		if _, _, err := c.Convert(nil, document, text("x")); (err == nil) != test.outage {
			t.Errorf("%d %s, with a second address: %v", test.status, test.body, err)
		}
	}
}

// TestAssociationAfterOutage: a refused login hides a topic's association only while it lasts.
func TestAssociationAfterOutage(t *testing.T) {
	t.Parallel()
	posted := make(chan string, 1)
	refuses := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-refuses:
		default:
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		switch {
		case strings.HasPrefix(r.URL.Path, "/associations/"):
			_, _ = io.WriteString(w, `[{"subject":"associated"}]`)
		case r.Method == http.MethodPost:
			posted <- r.URL.Path
			_, _ = io.WriteString(w, `{"id":1}`)
		}
	}))
	defer server.Close()
	c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{"schema.registry.url": server.URL})
	c.Topic("t")
	if _, _, err := c.Convert(nil, document, text("x")); err == nil {
		t.Fatal("the login was not refused")
	}
	close(refuses)
	convert(t, c, document, text("x"))
	if got := <-posted; got != "/subjects/associated/versions" {
		t.Errorf("registered at %s", got)
	}
}
