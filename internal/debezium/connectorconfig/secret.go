package connectorconfig

import (
	"regexp"

	"github.com/walpost/walpost/internal/config"
)

func isSecretName(name string) bool { return config.IsSecretName(name) }

// show gives a value for people, masked if it is a secret.
func (s *setting) show() string { return config.Mask(s.value, s.secret) }

// salt matches the end of a key of column.mask.hash, which has the salt in its name.
var salt = regexp.MustCompile(`(?is)(with[._]salt[._]).+`)

// masked returns an entry without a salt in its key, and without its value if the key is ignored: walpost does not know
// what such a value holds.
func (e Entry) masked() Entry {
	e.Key = salt.ReplaceAllString(e.Key, "${1}"+config.Masked)
	if e.Set && e.Decision == Ignored && e.Value != "" {
		e.Value = config.Masked
	}
	return e
}
