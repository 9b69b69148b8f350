package cloudlogin

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/walpost/walpost/internal/config"
)

// Source gives the tokens of one login. It is safe for concurrent use.
type Source struct {
	// Token returns a token that has not expired. address and user are the host:port and
	// the role of a database connection, and empty for Kafka.
	Token func(ctx context.Context, address, user string) (string, error)
	// Refused reports that a server has refused the token, so that a new one is fetched soon.
	Refused func()
	// RefusalHint says what to check after a server has refused the token.
	RefusalHint func() string
}

// Env is what a source needs from its process.
type Env struct {
	ReadFile func(path string) ([]byte, error)
	// ClientSecret rereads a rotated client secret, and returns "" if it cannot. It may be nil.
	ClientSecret func() string
	// Warn is called when a renewal starts to fail while the previous token is still valid.
	Warn func(*Error)
}

// Kafka returns the source for SASL/OAUTHBEARER. The configuration has been validated.
func Kafka(cfg *config.Kafka, env Env) *Source {
	o, broker := cfg.SASL.OAuth, ""
	if len(cfg.Brokers) > 0 {
		broker = hostOf(cfg.Brokers[0])
	}
	switch o.Source {
	case config.TokenFile:
		return fileSource(o.TokenFile, env)
	case config.TokenAWS:
		return mskSource(cfg.SASL.AWS, broker, env)
	case config.TokenGoogle:
		return cachedSource(googleService, env, googleKafkaToken(o), "grant roles/managedkafka.client to the identity, and check kafka.sasl.oauth.google_principal")
	case config.TokenAzure:
		scope := cmp.Or(o.Scope, "https://"+broker+"/.default")
		return cachedSource(azureService, env, azureToken(scope), "give the identity the roles Azure Event Hubs Data Sender and Data Receiver")
	}
	return cachedSource(oidcService(o.TokenEndpoint), env, oidcToken(o, env), checkClaims)
}

const checkClaims = "compare the token's issuer, audience and scope with what the broker expects, and check kafka.sasl.oauth.extensions; the broker's log has the reason"

// Postgres returns the source of database passwords. host is that of the first server.
func Postgres(cfg config.DatabaseToken, host string, env Env) *Source {
	switch cfg.Source {
	case config.TokenGoogle:
		scope := cmp.Or(cfg.Scope, "https://www.googleapis.com/auth/sqlservice.login")
		return cachedSource(googleService, env, googleDatabaseToken(scope),
			"check that the instance has IAM authentication turned on, that the role is the identity's IAM database user, and that the identity has roles/cloudsql.instanceUser")
	case config.TokenAzure:
		scope := cmp.Or(cfg.Scope, "https://ossrdbms-aad.database.windows.net/.default")
		return cachedSource(azureService, env, azureToken(scope),
			"check that the server has Microsoft Entra authentication turned on, and that the role was created for this identity with pgaadauth_create_principal")
	}
	return rdsSource(config.AWS{Region: cfg.AWSRegion, Profile: cfg.AWSProfile}, host, env)
}

// fetchToken asks a service for a token. The expiry is zero if it is unknown.
type fetchToken = func(context.Context) (token string, expires time.Time, err error)

func cachedSource(from service, env Env, fetch fetchToken, hint string) *Source {
	c := newCache(from, env.Warn, func(ctx context.Context) (string, time.Time, error) {
		token, expires, err := fetch(ctx)
		if err == nil {
			expires, err = checkToken(token, expires)
		}
		return token, expires, err
	})
	return &Source{
		Token:       func(ctx context.Context, _, _ string) (string, error) { return c.get(ctx) },
		Refused:     c.renewSoon,
		RefusalHint: func() string { return hint + describeClaims(c.last()) },
	}
}

// newHTTPClient follows no redirect, which would take the credentials to another address.
func newHTTPClient(transport http.RoundTripper) *http.Client {
	return &http.Client{
		Transport: transport, Timeout: fetchTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
