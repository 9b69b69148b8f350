package registry

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/registry"
)

// A registry behind TLS takes a token, a password, or a header, as each class has the
// options.
func TestAccess(t *testing.T) {
	t.Parallel()
	inner := registry.Start(nil)
	defer inner.Close()
	var want string // of a header
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		name, value, _ := strings.Cut(want, ": ")
		switch {
		case req.URL.Path == "/token":
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"access_token": "t0", "token_type": "Bearer", "expires_in": 60}`)
		case req.Header.Get(name) != value:
			w.WriteHeader(http.StatusUnauthorized)
		default:
			inner.Config.Handler.ServeHTTP(w, req)
		}
	}))
	defer server.Close()
	trust := filepath.Join(t.TempDir(), "ca.pem")
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	must.OK(t, os.WriteFile(trust, authority, 0o600))
	confluent := func(more ...string) map[string]string {
		options := map[string]string{"schema.registry.url": server.URL, "schema.registry.ssl.truststore.location": trust}
		for i := 0; i < len(more); i += 2 {
			options[more[i]] = more[i+1]
		}
		return options
	}
	apicurio := func(more ...string) map[string]string {
		options := confluent(more...)
		options["apicurio.registry.url"], options["apicurio.registry.request.ssl.truststore.location"] = server.URL, trust
		options["apicurio.registry.auto-register"] = "true"
		return options
	}
	const basic = "Authorization: Basic dTpw"
	for name, test := range map[string]struct {
		class   string
		options map[string]string
		want    string
	}{
		"Confluent, password": {ClassConfluentAvro, confluent("basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info", "u:p"), basic},
		"Confluent, token":    {ClassConfluentAvro, confluent("bearer.auth.credentials.source", "STATIC_TOKEN", "bearer.auth.token", "t1"), "Authorization: Bearer t1"},
		"Confluent, OAuth": {ClassJSONSchema, confluent("bearer.auth.credentials.source", "OAUTHBEARER",
			"bearer.auth.issuer.endpoint.url", server.URL+"/token", "bearer.auth.client.id", "c", "bearer.auth.client.secret", "s"), "Authorization: Bearer t0"},
		"Confluent, header":  {ClassProtobuf, confluent("request.header.X-Key", "k"), "X-Key: k"},
		"Apicurio, password": {ClassApicurioAvro, apicurio("apicurio.auth.username", "u", "apicurio.auth.password", "p"), basic},
		"Apicurio, OAuth": {ClassApicurioJSON, apicurio("apicurio.auth.service.token.endpoint", server.URL+"/token",
			"apicurio.auth.client.id", "c", "apicurio.auth.client.secret", "s"), "Authorization: Bearer t0"},
		"Apicurio 3, password": {ClassApicurioAvro, apicurio("apicurio.registry.auth.username", "u", "apicurio.registry.auth.password", "p"), basic},
		"Apicurio 3, OAuth": {ClassApicurioAvro, apicurio("apicurio.registry.auth.service.token.endpoint", server.URL+"/token",
			"apicurio.registry.auth.client.id", "c", "apicurio.registry.auth.client.secret", "s"), "Authorization: Bearer t0"},
		"Confluent, token and cluster": {ClassConfluentAvro, confluent("bearer.auth.credentials.source", "STATIC_TOKEN", "bearer.auth.token", "t1",
			"bearer.auth.logical.cluster", "lsrc-1"), "target-sr-cluster: lsrc-1"},
		"Apicurio, header": {ClassApicurioAvro, apicurio("apicurio.registry.request.headers.X-Key", "k"), "X-Key: k"},
	} {
		want = test.want
		c := start(t, test.class, kafkaconnect.RoleValue, test.options)
		c.Topic("t")
		if _, _, err := c.Convert(nil, document, text("{}")); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		want = "X-None: other"
		c = start(t, test.class, kafkaconnect.RoleValue, test.options)
		c.Topic("other")
		if _, _, err := c.Convert(nil, document, text("{}")); err == nil {
			t.Errorf("%s: the registry refuses, and there is no error", name)
		}
	}
}

// TestTokenFollowsNoRedirect: another host does not get the token, whatever the registry answers.
func TestTokenFollowsNoRedirect(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.URL.Path {
		case "/token":
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"access_token": "t0", "token_type": "Bearer"}`)
		case "/here":
			http.Redirect(w, req, "/moved", http.StatusTemporaryRedirect)
		case "/elsewhere":
			http.Redirect(w, req, "http://"+strings.Replace(req.Host, "127.0.0.1", "localhost", 1)+"/moved", http.StatusTemporaryRedirect)
		}
	}))
	defer server.Close()
	c := &client{http: server.Client()}
	c.useTokens(c.http, server.URL+"/token", "id", "secret", "")
	for path, followed := range map[string]bool{"/here": true, "/elsewhere": false} {
		response, err := c.http.Get(server.URL + path)
		if err == nil {
			_ = response.Body.Close()
		}
		if (err == nil) != followed {
			t.Errorf("%s: %v", path, err)
		}
	}
}
