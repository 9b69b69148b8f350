package cloudlogin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go"
	"golang.org/x/oauth2"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

// Error says why there is no token. It does not wrap its cause: that may contain a secret,
// and callers would mistake a network error for one of their own connection.
type Error struct {
	text, hint string
	passing    bool
}

var _ problem.Classified = (*Error)(nil)

func (e *Error) Error() string { return e.text }

// Hint says what to check.
func (e *Error) Hint() string { return e.hint }

// Passing is false if the service has refused the request, so that an operator has to act.
func (e *Error) Passing() bool { return e.passing }

// service is where tokens come from.
type service struct {
	name        string
	downHint    string
	refusedHint string
}

// explain turns a library's error into an Error.
func (s service) explain(err error, secrets ...string) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	why, refused := cause(err)
	if refused {
		return &Error{text: s.name + " refuses to issue a token: " + clean(why, secrets), hint: s.refusedHint}
	}
	e := &Error{text: "no token from " + s.name + ": " + clean(why, secrets), hint: s.downHint, passing: true}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		e.hint, e.passing = "make walpost trust the service's certificate authority: kafka.sasl.oauth.ca_file for a token endpoint, otherwise SSL_CERT_FILE", false
	}
	return e
}

// cause leaves out response bodies and the output of programs, which may contain credentials.
func cause(err error) (why string, refused bool) {
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); ok && e.Response != nil {
		return strings.TrimSpace(fmt.Sprintf("HTTP %d %s %s", e.Response.StatusCode, e.ErrorCode, e.ErrorDescription)), refusal(e.Response.StatusCode)
	}
	if e, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); ok && e.RawResponse != nil {
		return fmt.Sprintf("HTTP %d %s", e.RawResponse.StatusCode, azureDescription(e.RawResponse)), refusal(e.RawResponse.StatusCode)
	}
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok {
		return "the profile's credential_process failed, or printed no valid credentials", false
	}
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		var response interface{ HTTPStatusCode() int }
		refused = errors.As(err, &response) && refusal(response.HTTPStatusCode()) && !strings.Contains(e.ErrorCode(), "Throttl")
		return e.ErrorCode() + ": " + e.ErrorMessage(), refused
	}
	if errors.Is(err, context.DeadlineExceeded) && !strings.Contains(err.Error(), "IMDS") { // that one means that no credentials were found
		return "the request timed out", false
	}
	if e, ok := err.(*url.Error); ok { // the service's name has the URL already
		err = e.Err
	}
	return err.Error(), false
}

func refusal(status int) bool {
	return status < 500 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
}

// clean returns one short line without secrets. Some services quote the request.
func clean(text string, secrets []string) string {
	const longest = 600
	for _, secret := range secrets {
		if secret != "" {
			text = strings.NewReplacer(secret, config.Masked, url.QueryEscape(secret), config.Masked).Replace(text)
		}
	}
	text = strings.Join(strings.Fields(logging.Mask(text)), " ")
	if len(text) > longest {
		text = strings.ToValidUTF8(text[:longest], "") + "…"
	}
	return text
}
