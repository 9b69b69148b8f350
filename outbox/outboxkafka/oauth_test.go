package outboxkafka

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"
)

func TestOAuthBearerMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		token      string
		tokenErr   error
		extensions map[string]string
		want       string // empty for an error
		refused    bool
	}{
		"token":              {token: "secret", want: "n,,\x01auth=Bearer secret\x01\x01"},
		"extensions":         {token: "secret", extensions: map[string]string{"b": "2", "a": "1"}, want: "n,,\x01auth=Bearer secret\x01a=1\x01b=2\x01\x01"},
		"provider is down":   {token: "secret", tokenErr: errDown},
		"empty token":        {},
		"separator in token": {token: "secret\x01a=1"},
		"reserved name":      {token: "secret", extensions: map[string]string{"auth": "1"}, refused: true},
		"separator in value": {token: "secret", extensions: map[string]string{"a": "1\x01"}, refused: true},
	} {
		token := func(context.Context) (string, error) { return c.token, c.tokenErr }
		_, message, err := OAuthBearer(token, c.extensions).Start(t.Context())
		if string(message) != c.want || (err != nil) != (c.want == "") || errors.Is(err, kafka.SASLAuthenticationFailed) != c.refused {
			t.Errorf("%s: %q, %v", name, message, err)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error shows the token: %v", name, err)
		}
	}
}
