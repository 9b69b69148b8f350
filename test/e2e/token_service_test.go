package e2e

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
)

const tokenClientSecret = "client-secret-4711"

// tokenService is an OAuth token endpoint on loopback.
type tokenService struct {
	*httptest.Server

	mu     sync.Mutex
	down   bool
	issued []string
}

// newTokenService answers with what issue returns. An empty token refuses the client.
func newTokenService(t *testing.T, lifetime time.Duration, issue func(*http.Request) string) *tokenService {
	s := &tokenService{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		if s.down {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		token := issue(r)
		if token == "" {
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = fmt.Fprint(w, `{"error":"invalid_client"}`)
			return
		}
		s.issued = append(s.issued, token)
		_ = json.NewEncoder(w).Encode(map[string]any{"access_token": token, "token_type": "Bearer", "expires_in": lifetime.Seconds()})
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *tokenService) setDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

func (s *tokenService) tokens() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.issued)
}

// wantHidden fails if text has the client secret, a token, or a token's signature.
func (s *tokenService) wantHidden(t *testing.T, text string) {
	t.Helper()
	for _, secret := range append(s.tokens(), tokenClientSecret) {
		if strings.Contains(text, secret[strings.LastIndexByte(secret, '.')+1:]) {
			t.Errorf("%s is shown in:\n%s", secret, text)
		}
	}
}

// jwtSigner signs RS256 tokens, and has its public key in a JWKS file.
type jwtSigner struct {
	key  *rsa.PrivateKey
	jwks string
}

func newJWTSigner(t *testing.T) *jwtSigner {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must.OK(t, err)
	return &jwtSigner{key, secretFile(t, fmt.Sprintf(`{"keys":[{"kty":"RSA","kid":"1","alg":"RS256","use":"sig","e":"AQAB","n":%q}]}`,
		base64.RawURLEncoding.EncodeToString(key.N.Bytes())))}
}

func (s *jwtSigner) sign(audience string, lifetime time.Duration) string {
	encode, now := base64.RawURLEncoding.EncodeToString, time.Now()
	text := encode([]byte(`{"alg":"RS256","kid":"1"}`)) + "." +
		encode(fmt.Appendf(nil, `{"iss":"test","sub":"walpost","aud":%q,"iat":%d,"exp":%d}`, audience, now.Unix(), now.Add(lifetime).Unix()))
	sum := sha256.Sum256([]byte(text))
	signature, err := rsa.SignPKCS1v15(nil, s.key, crypto.SHA256, sum[:])
	if err != nil {
		panic(err)
	}
	return text + "." + encode(signature)
}

func secretFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	must.OK(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}
