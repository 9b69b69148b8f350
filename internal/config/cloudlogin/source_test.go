package cloudlogin

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestMain keeps every credential chain away from metadata addresses, clouds and this machine's own credentials.
func TestMain(m *testing.M) {
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		for _, prefix := range []string{"AWS_", "AZURE_", "GOOGLE_", "GCE_", "IDENTITY_", "MSI_", "IMDS_"} {
			if strings.HasPrefix(name, prefix) {
				_ = os.Unsetenv(name)
			}
		}
	}
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"GOOGLE_APPLICATION_CREDENTIALS": os.DevNull, "AZURE_TOKEN_CREDENTIALS": "EnvironmentCredential",
	} {
		_ = os.Setenv(name, value)
	}
	m.Run()
}

var testEnv = Env{ReadFile: os.ReadFile}

func kafkaSource(broker string, login config.SASL) *Source {
	return Kafka(&config.Kafka{Brokers: []string{broker}, SASL: login}, testEnv)
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must.OK(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func reply(w http.ResponseWriter, status int, body map[string]any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}

func jwt(claims string) string {
	return "eyJhbGciOiJub25lIn0." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".c2lnbmF0dXJl"
}

func wantToken(t *testing.T, s *Source, want string) {
	t.Helper()
	if got, err := s.Token(t.Context(), "", ""); got != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func wantError(t *testing.T, s *Source, passing bool, words string) *Error {
	t.Helper()
	_, err := s.Token(t.Context(), "db:5432", "relay")
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Passing() != passing || !strings.Contains(e.Error(), words) || e.Hint() == "" {
		t.Fatalf("got %#v, want passing=%v and %q", err, passing, words)
	}
	return e
}

func TestOIDC(t *testing.T) {
	token := jwt(`{"iss":"idp","aud":["kafka"]}`)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		known := id == "relay" && secret == "rotated" || r.PostFormValue("client_assertion") == "signed"
		if !known || r.PostFormValue("grant_type") != "client_credentials" || r.PostFormValue("scope") != "a b" || r.PostFormValue("audience") != "kafka" {
			reply(w, http.StatusUnauthorized, map[string]any{"error": "invalid_client", "error_description": "not " + r.PostFormValue("client_secret")})
			return
		}
		reply(w, http.StatusOK, map[string]any{"access_token": token, "expires_in": 3600})
	}))
	defer server.Close()
	o := config.OAuth{Source: config.TokenOIDC, TokenEndpoint: server.URL, ClientID: "relay", ClientSecret: "first-secret", Scope: "a b", Audience: "kafka"}
	_ = wantError(t, kafkaSource("k:1", config.SASL{OAuth: o}), false, "certificate")

	o.CAFile = writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	_ = wantError(t, kafkaSource("k:1", config.SASL{OAuth: o}), false, server.URL+" refuses to issue a token: HTTP 401 invalid_client not "+config.Masked)

	s := Kafka(&config.Kafka{SASL: config.SASL{OAuth: o}}, Env{ReadFile: os.ReadFile, ClientSecret: func() string { return "rotated" }})
	wantToken(t, s, token)
	if hint := s.RefusalHint(); !strings.HasSuffix(hint, `iss "idp", aud ["kafka"]`) {
		t.Errorf("hint: %s", hint)
	}

	o.ClientAssertionFile = writeFile(t, "signed\n")
	wantToken(t, kafkaSource("k:1", config.SASL{OAuth: o}), token)
}

func TestOIDCFailures(t *testing.T) {
	for _, c := range []struct {
		status  int
		body    map[string]any
		passing bool
		words   string
	}{
		{http.StatusServiceUnavailable, map[string]any{"echo": "the-secret"}, true, "HTTP 503"},
		{http.StatusTooManyRequests, nil, true, "HTTP 429"},
		{http.StatusTemporaryRedirect, nil, false, "HTTP 307"},
		{http.StatusOK, nil, true, "access_token"},
		{http.StatusOK, map[string]any{"access_token": "the-secret\x01a=b"}, true, "characters"},
		{http.StatusOK, map[string]any{"access_token": jwt(`{"exp":1000000000}`), "expires_in": 60}, true, "expired at 2001"},
	} {
		endpoint := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			reply(w, c.status, c.body)
		})
		s := kafkaSource("k:1", config.SASL{OAuth: config.OAuth{TokenEndpoint: endpoint, ClientID: "relay", ClientSecret: "the-secret"}})
		if e := wantError(t, s, c.passing, c.words); strings.Contains(e.Error(), "the-secret") || !strings.Contains(e.Error(), endpoint) {
			t.Errorf("got %v", e)
		}
	}
}

func TestTokenFile(t *testing.T) {
	path := writeFile(t, jwt(`{"exp":1000000000}`))
	s := kafkaSource("k:1", config.SASL{OAuth: config.OAuth{Source: config.TokenFile, TokenFile: path}})
	_ = wantError(t, s, true, path+": the token expired")
	valid := jwt(fmt.Sprintf(`{"exp":%d}`, time.Now().Add(time.Hour).Unix()))
	for _, step := range [][2]string{{valid + "\n", valid}, {"", valid}, {"opaque", "opaque"}} {
		must.OK(t, os.WriteFile(path, []byte(step[0]), 0o600))
		wantToken(t, s, step[1])
	}
	must.OK(t, os.Remove(path))
	_ = wantError(t, s, true, "no such file")
}

func TestGoogle(t *testing.T) {
	scopes := make(chan string, 8)
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		scopes <- r.PostFormValue("scope")
		reply(w, http.StatusOK, map[string]any{"access_token": "ya29.access", "expires_in": 3600, "token_type": "Bearer"})
	})
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", writeFile(t, fmt.Sprintf(
		`{"type":"external_account","audience":"pool","subject_token_type":"jwt","token_url":%q,"credential_source":{"file":%q}}`, endpoint, writeFile(t, "subject"))))
	wantToken(t, Postgres(config.DatabaseToken{Source: config.TokenGoogle}, "db", testEnv), "ya29.access")
	if scope := <-scopes; scope != "https://www.googleapis.com/auth/sqlservice.login" {
		t.Errorf("scope %q", scope)
	}
	login := config.SASL{OAuth: config.OAuth{Source: config.TokenGoogle}}
	_ = wantError(t, kafkaSource("k:1", login), false, "principal")

	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", writeFile(t, fmt.Sprintf(
		`{"type":"authorized_user","client_id":"a","client_secret":"b","refresh_token":"c","token_uri":%q,"client_email":"relay@example.com"}`, endpoint)))
	token, err := kafkaSource("k:1", login).Token(t.Context(), "", "")
	must.OK(t, err)
	parts, got := strings.Split(token, "."), claims(token)
	header, _ := base64.RawURLEncoding.DecodeString(parts[0])
	access, _ := base64.RawURLEncoding.DecodeString(parts[2])
	if string(header) != `{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}` || string(access) != "ya29.access" ||
		got["sub"] != "relay@example.com" || got["scope"] != "kafka" || got["exp"].(float64) <= got["iat"].(float64) {
		t.Errorf("got %s, %v, %s", header, got, access)
	}
}

// TestAzureManagedIdentity uses the endpoint that App Service and Container Apps provide.
func TestAzureManagedIdentity(t *testing.T) {
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "ManagedIdentityCredential")
	t.Setenv("IDENTITY_HEADER", "header")
	t.Setenv("IDENTITY_ENDPOINT", serve(t, func(w http.ResponseWriter, r *http.Request) {
		resource := r.FormValue("resource")
		if strings.Contains(resource, "unknown") {
			reply(w, http.StatusBadRequest, map[string]any{"message": "no such resource"})
			return
		}
		reply(w, http.StatusOK, map[string]any{"access_token": "for:" + resource, "expires_on": fmt.Sprint(time.Now().Add(time.Hour).Unix()), "resource": resource, "token_type": "Bearer"})
	}))
	login := config.SASL{OAuth: config.OAuth{Source: config.TokenAzure}}
	wantToken(t, kafkaSource("shop.servicebus.windows.net:9093", login), "for:https://shop.servicebus.windows.net")
	wantToken(t, Postgres(config.DatabaseToken{Source: config.TokenAzure}, "db", testEnv), "for:https://ossrdbms-aad.database.windows.net")
	_ = wantError(t, kafkaSource("unknown:9093", login), false, "no such resource")
}
