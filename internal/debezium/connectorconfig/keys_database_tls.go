package connectorconfig

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

var sslModes = []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}

// tlsRules are the JDBC driver's TLS parameters. Debezium passes them on from database.* and from driver.*.
func tlsRules(prefix, defaultMode string) []rule {
	return []rule{
		{key: prefix + "sslmode", def: defaultMode, own: true, decide: decideSSLMode},
		{key: prefix + "ssl", own: true, decide: decideDriverKey},
		{key: prefix + "sslfactory", own: true, decide: decideDriverKey},
		{key: prefix + "channelBinding", own: true, decide: decideDriverKey},
		{key: prefix + "sslrootcert", own: true, decide: pemFile("certificate authority", "openssl x509 -inform DER -in %[1]s -out %[1]s.pem",
			func(r *reading, v string) { r.spec.Database.SSLRootCert = v })},
		{key: prefix + "sslcert", own: true, decide: text("client certificate",
			func(r *reading, v string) { r.spec.Database.SSLCert = v })},
		{key: prefix + "sslkey", own: true, decide: text("client key",
			func(r *reading, v string) { r.spec.Database.SSLKey = v })},
		{key: prefix + "sslpassword", own: true, decide: func(r *reading, s *setting) verdict {
			r.spec.Database.SSLPassword = s.value
			return same("password of the client key")
		}},
	}
}

// driverProperty returns the name under which the JDBC driver gets a key, or "".
func driverProperty(key string) string {
	prefix, name, _ := strings.Cut(key, ".")
	if prefix != "database" && prefix != "driver" || strings.Contains(name, ".") {
		return ""
	}
	return name
}

// propertyOf returns a setting as the JDBC driver gets it.
func propertyOf(s *setting) config.JDBCProperty {
	return config.JDBCProperty{Name: driverProperty(s.key), Value: strings.TrimSpace(s.value)}
}

// isDriverSecurityKey reports whether a key secures the connection to PostgreSQL, and is none of those that have a
// field in Database.
func isDriverSecurityKey(key string) bool {
	name := driverProperty(key)
	hasField := slices.Contains([]string{"sslmode", "sslrootcert", "sslcert", "sslkey", "sslpassword"}, strings.ToLower(name))
	return !hasField && config.IsSecurityProperty(name)
}

// securityParams translates the keys that secure the connection to PostgreSQL, as the parameters of a DSN are. Of
// several TLS modes the strongest holds.
func (r *reading) securityParams() (url.Values, error) {
	var properties []config.JDBCProperty
	for _, s := range r.connector.order {
		property := propertyOf(s)
		inEffect := r.connector.byKey[s.key] == s && s.unresolved == nil
		if !inEffect || property.Name != "sslmode" && !isDriverSecurityKey(s.key) {
			continue
		}
		_, err := config.TranslateJDBC([]config.JDBCProperty{property}, "")
		if err == nil { // decideDriverKey reports the others
			properties = append(properties, property)
		}
	}
	return config.TranslateJDBC(properties, r.env["PGSSLMODE"])
}

// sslMode is the mode that the keys ask for, or "" for the default.
func (r *reading) sslMode() string {
	params, _ := r.securityParams() // decideDriverKey reports the error
	return params.Get("sslmode")
}

// setSecurity puts the translated keys into the Spec. It leaves out the default mode, so that PGSSLMODE applies.
func (r *reading) setSecurity() {
	db := &r.spec.Database
	db.Security, _ = r.securityParams() // decideDriverKey reports the error
	if db.Security.Get("sslmode") == "prefer" {
		db.Security.Del("sslmode")
	}
}

// decideDriverKey honors or refuses a key for which isDriverSecurityKey holds.
func decideDriverKey(r *reading, s *setting) verdict {
	property := propertyOf(s)
	params, err := config.TranslateJDBC([]config.JDBCProperty{property}, "")
	switch {
	case err != nil && r.opt.HasDSN:
		return moot("postgres.dsn says how to connect")
	case err != nil:
		return refused("walpost can neither honor nor safely ignore this setting of the Java driver", problem.HintOr(err, ""))
	case len(params) == 0 && property.Name != "sslfactory":
		return ignored("with this value, it asks for no protection")
	}
	_, err = r.securityParams()
	if err != nil {
		return refused("it cannot be translated together with the Java driver's other settings", problem.HintOr(err, ""))
	}
	return same("secures the connection to PostgreSQL")
}

func decideSSLMode(r *reading, s *setting) verdict {
	mode := cmp.Or(r.sslMode(), "prefer")
	v := oneOf(sslModes, "TLS to PostgreSQL", func(*reading, string) {})(r, s)
	switch {
	case v.severity == SeverityRefused:
	case mode == "require" && r.hasRootCert():
		return noted(v.does, "with database.sslrootcert set, the server's certificate is verified, as libpq does it; the Java driver does not")
	case s.set && !strings.EqualFold(strings.TrimSpace(s.value), mode):
		return noted(v.does, "walpost connects with sslmode="+mode+", because another key requires it")
	}
	return v
}

func (r *reading) hasRootCert() bool {
	return r.set("database.sslrootcert") || r.set("driver.sslrootcert")
}

// pemFile takes the name of a file, which must be PEM: the Java driver reads DER
// as well.
func pemFile(what, convert string, put func(r *reading, v string)) decide {
	return func(r *reading, s *setting) verdict {
		name := strings.TrimSpace(s.value)
		der := path.Ext(name) == ".pk8" || path.Ext(name) == ".der" || path.Ext(name) == ".p12" || path.Ext(name) == ".pfx"
		if data, err := r.opt.ReadFile(name); err == nil {
			der = !strings.Contains(string(data), "-----BEGIN ")
		}
		if der {
			return refused("the file is not PEM, the only format that walpost reads here", fmt.Sprintf("convert it: "+convert+", and use the converted file", name))
		}
		put(r, name)
		return same(what)
	}
}
