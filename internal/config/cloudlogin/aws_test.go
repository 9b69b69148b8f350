package cloudlogin

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

// The example credentials of AWS's test suite.
const exampleKey, exampleSecret = "AKIDEXAMPLE", "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"

// signature computes the SigV4 signature of a presigned GET without the SDK, as a server would.
func signature(u *url.URL, secret string) string {
	query := u.Query()
	query.Del("X-Amz-Signature")
	query.Del("User-Agent") // MSK's signer adds it afterwards
	request := fmt.Sprintf("GET\n/\n%s\nhost:%s\n\nhost\n%x", strings.ReplaceAll(query.Encode(), "+", "%20"), u.Host, sha256.Sum256(nil))
	_, scope, _ := strings.Cut(query.Get("X-Amz-Credential"), "/")
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", query.Get("X-Amz-Date"), scope, sha256.Sum256([]byte(request)))
	key := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key)
}

// TestAWSVectors checks both the SDK's signer and signature, which then checks walpost's tokens. The vectors
// are from Amazon's Signature Version 4 test suite (Apache-2.0): github.com/awslabs/aws-c-auth,
// tests/aws-signing-test-suite/v4/NAME/query-signed-request.txt.
func TestAWSVectors(t *testing.T) {
	for name, c := range map[string]struct{ query, session, want string }{
		"get-vanilla":                 {"", "", "e93c787ed7f371d5c6b165c1b38ede9550f4dce4144713e844b25b7192d3865d"},
		"get-vanilla-empty-query-key": {"&Param1=value1", "", "49096700cbbaa5753443850f40df10f904fc2fdb544dc9512203cc77c471a9de"},
		"get-vanilla-with-session-token": {"", "6e86291e8372ff2a2260956d9b8aae1d763fbf315fa00fa31553b73ebf194267",
			"7ff2b50b376cb4d151970630573d6291dc128cc5c2a12ffb237f73cc53f67b6c"},
	} {
		request, err := http.NewRequest(http.MethodGet, "https://example.amazonaws.com/?X-Amz-Expires=3600"+c.query, nil) // never sent
		must.OK(t, err)
		signed, _, err := v4.NewSigner().PresignHTTP(t.Context(), aws.Credentials{AccessKeyID: exampleKey, SecretAccessKey: exampleSecret, SessionToken: c.session},
			request, fmt.Sprintf("%x", sha256.Sum256(nil)), "service", "us-east-1", time.Date(2015, 8, 30, 12, 36, 0, 0, time.UTC))
		must.OK(t, err)
		u, err := url.Parse(signed)
		must.OK(t, err)
		if sdk, own := u.Query().Get("X-Amz-Signature"), signature(u, exampleSecret); sdk != c.want || own != c.want {
			t.Errorf("%s: the SDK signs %s and the test %s, want %s", name, sdk, own, c.want)
		}
	}
}

// wantSigned checks a presigned URL. scope is region/service.
func wantSigned(t *testing.T, signed, secret, host, scope string, parameters map[string]string) {
	t.Helper()
	u, err := url.Parse(signed)
	must.OK(t, err)
	query := u.Query()
	if u.Host != host || query.Get("X-Amz-Signature") != signature(u, secret) || !strings.HasSuffix(query.Get("X-Amz-Credential"), "/"+scope+"/aws4_request") {
		t.Errorf("%s is not signed for %s and %s", signed, host, scope)
	}
	for name, want := range parameters {
		if got := query.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func mskURL(t *testing.T, s *Source) string {
	t.Helper()
	token, err := s.Token(t.Context(), "", "")
	must.OK(t, err)
	signed, err := base64.RawURLEncoding.DecodeString(token)
	must.OK(t, err)
	return string(signed)
}

func TestAWSTokens(t *testing.T) {
	login := config.SASL{OAuth: config.OAuth{Source: config.TokenAWS}}
	const broker, database = "boot-a.c1.kafka-serverless.eu-west-1.amazonaws.com:9098", "shop.cluster-a.us-gov-west-1.rds.amazonaws.com"
	_ = wantError(t, kafkaSource(broker, login), true, "AWS credential chain")

	t.Setenv("AWS_ACCESS_KEY_ID", exampleKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", exampleSecret)
	_ = wantError(t, kafkaSource("kafka.internal:9098", login), false, "region")
	t.Setenv("AWS_REGION", "us-east-1") // a server's name wins
	wantSigned(t, mskURL(t, kafkaSource(broker, login)), exampleSecret, "kafka.eu-west-1.amazonaws.com", "eu-west-1/kafka-cluster",
		map[string]string{"Action": "kafka-cluster:Connect", "X-Amz-Expires": "900"})

	token, err := Postgres(config.DatabaseToken{Source: config.TokenAWS}, database, testEnv).Token(t.Context(), database+":5432", "relay")
	must.OK(t, err)
	wantSigned(t, "https://"+token, exampleSecret, database+":5432", "us-gov-west-1/rds-db", map[string]string{"Action": "connect", "DBUser": "relay"})

	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeFile(t, "[prod]\naws_access_key_id=AKIDPROD\naws_secret_access_key=of-profile\n"))
	login.AWS.Profile = "prod"
	wantSigned(t, mskURL(t, kafkaSource("kafka.internal:9098", login)), "of-profile", "kafka.us-east-1.amazonaws.com", "us-east-1/kafka-cluster", nil)
}

func TestAWSRole(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_STS", serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.PostFormValue("ExternalId") != "shop" || r.PostFormValue("RoleSessionName") != "walpost" || !strings.Contains(r.Header.Get("Authorization"), "/us-east-2/sts/") {
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprint(w, `<ErrorResponse><Error><Code>AccessDenied</Code><Message>not trusted</Message></Error></ErrorResponse>`)
			return
		}
		_, _ = fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ASIA</AccessKeyId><SecretAccessKey>of-role</SecretAccessKey>
			<SessionToken>session</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`, time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
	}))
	login := config.SASL{
		OAuth: config.OAuth{Source: config.TokenAWS},
		AWS:   config.AWS{Region: "eu-west-1", STSRegion: "us-east-2", RoleARN: "arn:aws:iam::123456789012:role/relay", AccessKeyID: exampleKey, SecretAccessKey: exampleSecret},
	}
	_ = wantError(t, kafkaSource("k:1", login), false, "AccessDenied: not trusted")
	login.AWS.RoleExternalID = "shop"
	wantSigned(t, mskURL(t, kafkaSource("k:1", login)), "of-role", "kafka.eu-west-1.amazonaws.com", "eu-west-1/kafka-cluster", map[string]string{"X-Amz-Security-Token": "session"})
}
