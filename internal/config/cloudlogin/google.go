package cloudlogin

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"path"
	"strings"
	"time"

	"cloud.google.com/go/compute/metadata"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/walpost/walpost/internal/config"
)

var googleService = service{
	name:        "Google's token service",
	downHint:    "give walpost application default credentials (an attached service account, or GOOGLE_APPLICATION_CREDENTIALS), and check that the service is reachable",
	refusedHint: "check that the service account and its key are enabled, and this machine's clock",
}

// googleAccessToken finds the credentials each time, because their own cache renews only just before expiry.
func googleAccessToken(ctx context.Context, scope string) (*oauth2.Token, *google.Credentials, error) {
	found, err := google.FindDefaultCredentials(context.WithValue(ctx, oauth2.HTTPClient, newHTTPClient(nil)), strings.Fields(scope)...)
	if err != nil {
		return nil, nil, err
	}
	token, err := found.TokenSource.Token()
	return token, found, err
}

func googleDatabaseToken(scope string) fetchToken {
	return func(ctx context.Context) (string, time.Time, error) {
		token, _, err := googleAccessToken(ctx, scope)
		if err != nil {
			return "", time.Time{}, err
		}
		return token.AccessToken, token.Expiry, nil
	}
}

// googleKafkaToken wraps an access token in the JWT-like form that Google's Managed Service for Apache Kafka expects.
func googleKafkaToken(o config.OAuth) fetchToken {
	return func(ctx context.Context) (string, time.Time, error) {
		token, found, err := googleAccessToken(ctx, cmp.Or(o.Scope, "https://www.googleapis.com/auth/cloud-platform"))
		if err != nil {
			return "", time.Time{}, err
		}
		principal := o.GooglePrincipal
		if principal == "" {
			if principal, err = googlePrincipal(ctx, token, found); err != nil {
				return "", time.Time{}, err
			}
		}
		expires := token.Expiry
		if expires.IsZero() {
			expires = time.Now().Add(time.Hour)
		}
		payload, err := json.Marshal(map[string]any{"exp": expires.Unix(), "iat": time.Now().Unix(), "iss": "Google", "scope": "kafka", "sub": principal})
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"typ":"JWT","alg":"GOOG_OAUTH2_TOKEN"}`)) + "." + encode(payload) + "." + encode([]byte(token.AccessToken)), expires, err
	}
}

// googlePrincipal finds the email address of the account that the credentials belong to.
func googlePrincipal(ctx context.Context, token *oauth2.Token, found *google.Credentials) (string, error) {
	if found.JSON == nil { // they are the metadata server's
		return metadata.EmailWithContext(ctx, "default")
	}
	var file struct {
		Email       string `json:"client_email"`
		Impersonate string `json:"service_account_impersonation_url"`
	}
	if err := json.Unmarshal(found.JSON, &file); err != nil {
		return "", err
	}
	if account, ok := strings.CutSuffix(path.Base(file.Impersonate), ":generateAccessToken"); ok {
		return account, nil
	}
	idToken, _ := token.Extra("id_token").(string)
	user, _ := claims(idToken)["email"].(string)
	if email := cmp.Or(file.Email, user); email != "" {
		return email, nil
	}
	return "", &Error{text: "the Google credentials do not name their principal", hint: "set kafka.sasl.oauth.google_principal"}
}
