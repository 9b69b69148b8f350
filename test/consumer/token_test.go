package consumer

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-msk-iam-sasl-signer-go/signer"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

func oidcLogin(tokenURL, id, secret string) sasl.Mechanism {
	oidc := clientcredentials.Config{TokenURL: tokenURL, ClientID: id, ClientSecret: secret}
	client := &http.Client{Timeout: 5 * time.Second}
	tokens := oidc.TokenSource(context.WithValue(context.Background(), oauth2.HTTPClient, client))
	login := outboxkafka.OAuthBearer(func(context.Context) (string, error) {
		token, err := tokens.Token() // cached until shortly before its expiry
		if err != nil {
			return "", err
		}
		return token.AccessToken, nil
	}, nil)
	return login
}

func mskLogin(cfg aws.Config) sasl.Mechanism {
	login := outboxkafka.OAuthBearer(func(ctx context.Context) (string, error) {
		token, _, err := signer.GenerateAuthTokenFromCredentialsProvider(ctx, cfg.Region, cfg.Credentials)
		return token, err
	}, nil)
	return login
}

// TestManualShowsTestedLogins checks that the manual's code is that of the two functions above.
func TestManualShowsTestedLogins(t *testing.T) {
	t.Parallel()
	read := func(path string) string {
		text, err := os.ReadFile(path)
		must.OK(t, err)
		return strings.ReplaceAll(string(text), "\t", "")
	}
	blocks := regexp.MustCompile("```go\n([^`]*OAuthBearer[^`]*)```").FindAllStringSubmatch(read("../../docs/reference/go-runner.md"), -1)
	if len(blocks) != 2 {
		t.Errorf("the manual has %d logins, want 2", len(blocks))
	}
	for _, block := range blocks {
		if !strings.Contains(read("token_test.go"), block[1]) {
			t.Errorf("this code is not tested:\n%s", block[1])
		}
	}
}

// TestMSKTokenFitsTheLogin signs a token locally, and sends nothing.
func TestMSKTokenFitsTheLogin(t *testing.T) {
	t.Parallel()
	login := mskLogin(aws.Config{Region: "eu-west-1", Credentials: credentials.NewStaticCredentialsProvider("id", "secret", "")})
	_, message, err := login.Start(t.Context())
	must.OK(t, err)
	signed, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(string(message), "n,,\x01auth=Bearer "), "\x01"))
	if err != nil || !strings.Contains(string(signed), "X-Amz-Signature=") {
		t.Errorf("%q: %v", message, err)
	}
}

// unsignedToken returns a JWT for Kafka's default validator, which checks the expiry but no signature.
func unsignedToken(expiry time.Time) string {
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":"billing","exp":%d}`, expiry.Unix())) + "."
}

// TestTokenLogin uses a broker that closes a connection once its token has expired.
func TestTokenLogin(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	const listener = "listener.name.sasl_plaintext.oauthbearer."
	const module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{SASL: true, Settings: map[string]string{
		"sasl.enabled.mechanisms":              "OAUTHBEARER",
		listener + "sasl.jaas.config":          module + ` required unsecuredLoginStringClaim_sub="unused";`,
		listener + "connections.max.reauth.ms": "3600000",
	}})
	t.Run("across expiries", func(t *testing.T) { consumeAcrossExpiries(t, cluster) })
	t.Run("refused token", func(t *testing.T) {
		expired := func(context.Context) (string, error) { return unsignedToken(time.Now().Add(-time.Hour)), nil }
		o := outboxkafka.Options{Brokers: cluster.SASLAddr(), Dialer: &kafka.Dialer{SASLMechanism: outboxkafka.OAuthBearer(expired, nil)}}
		_, err := setup(t, cluster.Addr()).consume(o, func(string) bool { return false })
		if !errors.Is(err, kafka.SASLAuthenticationFailed) {
			t.Errorf("got %v", err)
		}
	})
	t.Run("no SASL setting", func(t *testing.T) {
		o := outboxkafka.Options{Brokers: cluster.SASLAddr()}
		log, err := setup(t, cluster.Addr()).consume(o, func(log string) bool { return strings.Contains(log, "level=WARN") })
		if err != nil || !strings.Contains(log, "SASLMechanism") {
			t.Errorf("%v\n%s", err, log)
		}
	})
}

func consumeAcrossExpiries(t *testing.T, cluster *kafkaserver.Cluster) {
	const lifetime = 6 * time.Second
	var issued atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		issued.Add(1)
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Connection", "close")
		_, _ = fmt.Fprintf(w, `{"access_token":%q,"expires_in":%.0f}`, unsignedToken(time.Now().Add(lifetime)), lifetime.Seconds())
	}))
	defer provider.Close()
	s := newService(t, native)
	k := newTopicOn(t, cluster.Addr(), 3)
	var log testkit.Output
	o := k.options(0)
	o.Brokers = cluster.SASLAddr()
	o.Dialer = &kafka.Dialer{SASLMechanism: oidcLogin(provider.URL, "billing", "secret")}
	o.SessionTimeout = 10 * time.Second
	o.Log = slog.New(slog.NewTextHandler(&log, nil))
	_, stop := s.start(o, apply)
	const rounds = 3
	for version := 1; version <= rounds; version++ {
		before := issued.Load()
		if version > 1 {
			time.Sleep(lifetime) // every connection's token expires
		}
		k.publish(k.partitions, version, version, nil)
		s.awaitApplied(version * k.partitions)
		testkit.Await(t, "a commit after a new login", func() bool { return k.committed()[0] == int64(version) && issued.Load() > before })
	}
	stop()
	s.checkApplied(rounds * k.partitions)
	if strings.Count(log.String(), "partitions assigned") != 1 {
		t.Errorf("an expiry caused a rebalance:\n%s", &log)
	}
	t.Log(&log)
}
