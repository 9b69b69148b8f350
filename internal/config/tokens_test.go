package config

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestTokenSettings(t *testing.T) {
	t.Parallel()
	const secret = "s3cr3t-value"
	kafka := func(tls bool, sasl string) string {
		return fmt.Sprintf("kafka: {tls: {enabled: %v}, sasl: {mechanism: OAUTHBEARER, %s}}", tls, sasl)
	}
	oidc := func(endpoint string) string {
		return "oauth: {token_endpoint: '" + endpoint + "', client_id: relay, client_secret: " + secret + "}"
	}
	database := func(parameters string) string {
		return "postgres: {dsn: 'postgres://relay@db/shop?" + parameters + "', token: {source: aws}}"
	}
	for file, want := range map[string]string{
		kafka(true, oidc("https://idp/token")):                           "",
		kafka(false, oidc("http://idp/token")+", allow_plaintext: true"): "",
		kafka(false, "oauth: {source: aws}"):                             "allow_plaintext",
		kafka(true, oidc("http://idp/token")):                            "allow_plaintext",
		kafka(true, oidc("https://relay:"+secret+"@idp/token")):          "contains credentials",
		kafka(true, oidc("idp/token")):                                   "not an HTTPS URL",
		kafka(true, "oauth: {token_endpoint: 'https://idp/token'}"):      "WALPOST_KAFKA_SASL_OAUTH_CLIENT_SECRET",
		kafka(true, "oauth: {client_id: relay}"):                         "needs a source",
		kafka(true, "oauth: {source: google}, aws: {profile: a}"):        "does not use it",
		kafka(true, "oauth: {source: aws}, aws: {role_external_id: a}"):  "role_arn",
		kafka(true, "oauth: {source: azure, extensions: {auth: a}}"):     "not a valid SASL extension",
		kafka(true, "oauth: {source: azure}, username: a"):               "client_id",
		"kafka: {sasl: {oauth: {token_file: /t}}}":                       "is not OAUTHBEARER",
		"postgres: {token: {aws_region: a}}":                             "postgres.token.source is not",
		database("sslmode=verify-full"):                                  "",
		database("sslmode=require"):                                      "verified TLS",
		database("sslmode=disable&require_auth=password"):                "verified TLS",
	} {
		cfg, err := Load(Sources{ReadFile: func(path string) ([]byte, error) {
			if path != DefaultFile {
				return nil, fs.ErrNotExist
			}
			return []byte(file), nil
		}})
		var shown string
		if errs, ok := err.(Errors); ok {
			for _, e := range errs {
				shown += e.Text + "; " + e.Hint() + "\n"
			}
		} else {
			shown = string(encode(t, cfg.Settings()))
		}
		if (err == nil) != (want == "") || !strings.Contains(shown, want) || strings.Contains(shown, secret) {
			t.Errorf("%s: want %q and no secret in:\n%s", file, want, shown)
		}
	}
}

func TestPasswordOrToken(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		DefaultFile: "postgres: {dsn_file: /password, token: {source: aws, aws_region: a}}",
		"/password": "postgres://owner:secret@db/shop?sslmode=verify-full",
		"/npgsql":   "Host=db;Username=owner;Password=secret", // only a token needs verified TLS
		"/none":     "postgres://owner@db/shop?sslmode=verify-full",
		"/empty":    "postgres://owner:@db/shop?sslmode=verify-full",
		"/key":      "host=db sslmode=verify-full password='' sslpassword=secret",
	}
	const unused = "the password in the DSN is not used"
	for _, c := range []struct{ args, env, source, warning string }{
		{"--dsn-file=/password", "", "", ""},
		{"--dsn-file=/npgsql", "", "", ""},
		{"--dsn-file=/password", "WALPOST_POSTGRES_TOKEN_SOURCE=aws", "", ""},
		{"--dsn=" + files["/password"], "", "", "can read the password"},
		{"", "WALPOST_DSN_FILE=/password", "", "overrides postgres.token.source"},
		{"--dsn-file=/none", "PGPASSWORD=secret", TokenAWS, ""},
		{"--dsn-file=/empty", "", TokenAWS, ""},
		{"--dsn-file=/key", "", TokenAWS, ""},
		{"--dsn-file=/password --postgres-token-source=aws", "", TokenAWS, unused},
		{"", "", TokenAWS, unused},
	} {
		cfg, err := world{args: strings.Fields(c.args), environ: strings.Fields(c.env), files: files}.load(t)
		must.OK(t, err)
		if got := cfg.Postgres.Token.Source; got != c.source || (len(cfg.Warnings) == 0) != (c.warning == "") || !strings.Contains(fmt.Sprint(cfg.Warnings), c.warning) {
			t.Errorf("%+v: the token source is %q, with warnings %v", c, got, cfg.Warnings)
		}
	}
}
