package cloudlogin

import (
	"context"
	"strings"
	"sync"
	"time"
)

// tokenFile is a file that another process renews. It is read for each connection.
type tokenFile struct {
	path     string
	readFile func(string) ([]byte, error)

	mu      sync.Mutex
	last    string // used while the file is being replaced
	expires time.Time
}

func fileSource(path string, env Env) *Source {
	f := &tokenFile{path: path, readFile: env.ReadFile}
	return &Source{
		Token:   f.token,
		Refused: func() {},
		RefusalHint: func() string {
			f.mu.Lock()
			defer f.mu.Unlock()
			return checkClaims + describeClaims(f.last)
		},
	}
}

func (f *tokenFile) token(context.Context, string, string) (string, error) {
	token, expires, err := f.read()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.last, f.expires = token, expires
	} else if !time.Now().Before(f.expires) {
		from := service{name: "the file " + f.path, downHint: "check the process that renews kafka.sasl.oauth.token_file; the file must contain the token alone"}
		return "", from.explain(err)
	}
	return f.last, nil
}

func (f *tokenFile) read() (token string, expires time.Time, err error) {
	data, err := f.readFile(f.path)
	if err != nil {
		return "", expires, err
	}
	token = strings.TrimSpace(string(data))
	if expires, err = checkToken(token, expires); err == nil && !expires.IsZero() && !time.Now().Before(expires) {
		err = expiredError(expires)
	}
	return token, expires, err
}
