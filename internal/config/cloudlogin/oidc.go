package cloudlogin

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/walpost/walpost/internal/config"
)

func oidcService(endpoint string) service {
	return service{
		name:        "the token endpoint " + endpoint,
		downHint:    "check that kafka.sasl.oauth.token_endpoint is up and reachable from here",
		refusedHint: "check token_endpoint, client_id, the client secret and scope in kafka.sasl.oauth",
	}
}

// oidcToken uses the client credentials grant. Secret, assertion and certificates are reread for each request.
func oidcToken(o config.OAuth, env Env) fetchToken {
	return func(ctx context.Context) (string, time.Time, error) {
		request := clientcredentials.Config{
			TokenURL: o.TokenEndpoint, ClientID: o.ClientID, ClientSecret: o.ClientSecret,
			Scopes: strings.Fields(o.Scope), EndpointParams: url.Values{},
		}
		if env.ClientSecret != nil {
			request.ClientSecret = cmp.Or(env.ClientSecret(), o.ClientSecret)
		}
		if o.Audience != "" {
			request.EndpointParams.Set("audience", o.Audience)
		}
		if o.ClientAssertionFile != "" {
			assertion, err := env.ReadFile(o.ClientAssertionFile)
			if err != nil {
				return "", time.Time{}, err
			}
			request.ClientSecret, request.AuthStyle = "", oauth2.AuthStyleInParams
			request.EndpointParams.Set("client_assertion_type", config.AssertionType)
			request.EndpointParams.Set("client_assertion", strings.TrimSpace(string(assertion)))
		}
		tlsConfig, err := o.TLS().ClientConfig(env.ReadFile)
		if err != nil {
			return "", time.Time{}, err
		}
		client := newHTTPClient(&http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, DisableKeepAlives: true})
		token, err := request.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
		if err != nil {
			basic := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(request.ClientID) + ":" + url.QueryEscape(request.ClientSecret)))
			return "", time.Time{}, oidcService(o.TokenEndpoint).explain(err, basic, request.ClientSecret, request.EndpointParams.Get("client_assertion"))
		}
		return token.AccessToken, token.Expiry, nil
	}
}
