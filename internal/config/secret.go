package config

import "regexp"

// Names of keys, variables and files with something secret. Those of misspelt passwords are among them.
var (
	secretName = regexp.MustCompile(`(?i)pas+w|pass(phrase)?$|pwd|secret|token|jaas|credential|api[._-]?key|user\.info|(^|[._-])(private|access)[._-]key|keystore\.key$|client[._-]key$`)
	// notSecret are those that only look so.
	notSecret = regexp.MustCompile(`(?i)\.(location|type|algorithm|class)$|token\.endpoint`)
	// header is one that a converter sends to its schema registry: any can say who asks.
	header = regexp.MustCompile(`(?i)(^|\.)request\.headers?\.`)
	// userInfo is the user and password in a URL, also with an @ or / that was not encoded, and in Oracle's form.
	userInfo = regexp.MustCompile(`(://|jdbc:oracle:\w+:)(?:[^/\s]*|[^/\s:]*[:/][^\s:]*)@`)
	// parameter is a name inside a value, as in a URL, a DSN or JSON.
	parameter = regexp.MustCompile(`([\w.-]+)(?:\s*=|["']\s*:)\s*`)
)

// IsSecretName says whether what has this name in a connector's configuration is to be masked.
func IsSecretName(name string) bool {
	return header.MatchString(name) || secretName.MatchString(name) && !notSecret.MatchString(name)
}

// Mask gives a value for people. If it is no secret, user and password in a URL are masked, and all
// that follows a parameter with a secret's name: each syntax ends a password in another way.
func Mask(value string, secret bool) string {
	if secret && value != "" {
		return Masked
	}
	// Both look at the value as it came: what one of them masks may be the mark that the other one needs.
	end := len(value)
	for _, at := range parameter.FindAllStringSubmatchIndex(value, -1) {
		if IsSecretName(value[at[2]:at[3]]) {
			end = at[1]
			break
		}
	}
	for _, at := range userInfo.FindAllStringSubmatchIndex(value, -1) {
		if at[3] < end && end < at[1] {
			end = at[3]
		}
	}
	shown := userInfo.ReplaceAllString(value[:end], "${1}"+Masked+"@")
	if end < len(value) {
		shown += Masked
	}
	return shown
}
