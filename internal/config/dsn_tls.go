package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// sslModes are in order of strength.
var sslModes = []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}

// tlsValues lists the values of each TLS parameter, the weakest first. The strongest need no entry.
var tlsValues = map[string][]string{
	"sslmode":                append([]string{""}, sslModes...),
	"ssl":                    {"false", "f", "no", "n", "off", "0", "disable", "allow", "prefer", "require", "true", "t", "yes", "y", "on", "1", "", "verify-ca"},
	"requiressl":             {"", "0"},
	"sslnegotiation":         {"", "postgres"},
	"channel_binding":        {"disable", "", "prefer"},
	"sslaccept":              {"accept_invalid_certs"},
	"trustservercertificate": {"true", ""},
	"sslfactory":             {"org.postgresql.ssl.NonValidatingFactory", ""},
}

// stronger reports whether value a of a parameter protects more than b. A value that is not listed
// is the strongest, so that a misspelt one is kept and refused later.
func stronger(name, a, b string) bool {
	if name == "sslrootcert" {
		return a != "" && b == ""
	}
	values := tlsValues[name]
	rank := func(value string) int {
		if i := slices.Index(values, value); i >= 0 {
			return i
		}
		return len(values)
	}
	return rank(a) > rank(b)
}

// translateTLS expresses other drivers' TLS parameters in libpq's. The result checks at least what
// the application's driver checks, and has the strongest sslmode that any parameter asks for.
func (c *connString) translateTLS(envMode string) *Error {
	written, _ := c.get("sslmode")
	mode := written
	atLeast := func(least string) {
		if stronger("sslmode", least, mode) {
			mode = least
		}
	}
	factory, _ := c.take("sslfactory")
	trust, _ := c.take("trustservercertificate")
	trusting := strings.HasSuffix(factory, ".NonValidatingFactory") || trust == "true"
	switch ssl, has := c.take("ssl"); {
	case !has:
	case ssl == "true" && !c.foreign && c.base != "": // as libpq reads it in a URL
		atLeast("require")
	case slices.Contains(sslModes, ssl): // asyncpg
		atLeast(ssl)
	default:
		on, bad := parseBool(cmp.Or(ssl, "true"))
		switch {
		case bad != nil:
			return newError("ssl in the DSN is neither true, false nor a value of sslmode", "replace it with sslmode=verify-full")
		case on && (trusting || written != ""):
			atLeast("require")
		case on:
			atLeast("verify-full")
		}
	}
	if required, _ := c.take("requiressl"); !slices.Contains(notAsked, required) {
		atLeast("require")
	}
	switch {
	case strings.HasSuffix(factory, ".DefaultJavaSSLFactory") && mode == "require":
		atLeast("verify-ca")
	case factory != "" && !standardFactory.MatchString(factory):
		return newError("sslfactory in the DSN names a Java class that walpost cannot run", "replace it with sslmode=verify-full and sslrootcert")
	case trust == "false" && mode == "require":
		atLeast("verify-full")
	}
	// pgx raises the mode for these two. Raising it here makes "config print" show it.
	if root, _ := c.get("sslrootcert"); root == "system" {
		atLeast("verify-full")
	}
	if negotiation, _ := c.get("sslnegotiation"); negotiation == "direct" && mode == "prefer" {
		atLeast("require")
	}

	accept, prisma := c.take("sslaccept")
	if prisma && accept != "accept_invalid_certs" && mode != "disable" {
		atLeast("verify-full")
	}
	identity, hasIdentity := c.take("sslidentity")
	cert, hasCert := c.get("sslcert")
	if _, hasKey := c.get("sslkey"); hasCert && !hasKey {
		if prisma || hasIdentity { // Prisma's sslcert is the certificate authority
			c.take("sslcert")
			c.set("sslrootcert", cert)
		} else if c.foreign { // one PKCS #12 or PEM file has both
			c.set("sslkey", cert)
		}
	}
	if hasIdentity {
		c.set("sslkey", identity)
	}
	if mode != written {
		if written == "" && slices.Contains(sslModes, envMode) { // only an sslmode in the DSN overrides the variable
			atLeast(envMode)
		}
		c.set("sslmode", mode)
	}
	return nil
}

var standardFactory = regexp.MustCompile(`^org\.postgresql\.ssl\.(jdbc4\.)?(NonValidating|DefaultJavaSSL|LibPQ)Factory$`)
