package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// libpqNames maps the names that drivers use for a connection parameter, folded, to libpq's.
var libpqNames = map[string]string{
	"host": "host", "server": "host", "port": "port",
	"dbname": "dbname", "database": "dbname", "db": "dbname",
	"user": "user", "username": "user", "userid": "user", "uid": "user",
	"password": "password", "pwd": "password", "psw": "password", "passfile": "passfile",
	"sslmode": "sslmode", "sslrootcert": "sslrootcert", "rootcertificate": "sslrootcert",
	"sslcert": "sslcert", "sslcertificate": "sslcert", "sslkey": "sslkey", "sslpassword": "sslpassword",
	"sslnegotiation": "sslnegotiation", "channelbinding": "channel_binding", "requireauth": "require_auth",
	"connecttimeout": "connect_timeout", "applicationname": "application_name", "options": "options",
	"targetsessionattrs": "target_session_attrs", "service": "service",
	// translateTLS resolves these.
	"ssl": "ssl", "requiressl": "requiressl", "sslaccept": "sslaccept", "sslidentity": "sslidentity", "sslfactory": "sslfactory",
	"trustservercertificate": "trustservercertificate",
}

// libpqValues does the same for the values that drivers spell differently.
var libpqValues = map[string]string{
	"verifyca": "verify-ca", "verifyfull": "verify-full", "noverify": "require", "scramsha256": "scram-sha-256",
}

var (
	// clientOnly matches parameters of ORMs, pools and drivers that neither pgx nor the server knows.
	clientOnly = regexp.MustCompile(`(?i)^(schema|current_?schema|search path|pgbouncer|supa|pool(ing|_\w+)?|connection_limit|` +
		`(socket_|command_|checkout_|query_)?timeout|max_overflow|max_(idle_)?connection_lifetime|` +
		`(prepared_)?statement_cache_size|prepared_statements|prepare_threshold|binary_parameters|async_fallback|` +
		`charset|encoding|reconnect|stringtype|uselibpqcompat|x-[\w-]+|keepalives(_\w+)?|fallback_application_name|` +
		`load_balance_hosts|sslcompression|gssencmode)$`)
	// camelCase is how JDBC names its parameters. The server has only three such names.
	camelCase       = regexp.MustCompile(`^[A-Za-z]*[a-z][A-Z][A-Za-z]*$`)
	serverCamelCase = []string{"datestyle", "timezone", "intervalstyle"}
	// protective matches folded names that choose how a connection is secured or where it leads.
	protective = regexp.MustCompile(`ssl|tls|cert|gss|krb|kerberos|auth|encrypt|integratedsecurity|socketfactory|datasource|initialcatalog`)
	harmless   = regexp.MustCompile(`timeout$|compression$`)
	notAsked   = []string{"", "false", "0", "no", "off", "disable", "allow", "prefer"}
)

var separators = strings.NewReplacer(" ", "", "_", "", "-", "")

// fold makes "SSL Mode", sslMode and sslmode the same.
func fold(name string) string { return separators.Replace(strings.ToLower(name)) }

func libpqName(key string) string { return libpqNames[fold(key)] }

// severalWords matches names such as "Maximum Pool Size", prepareThreshold and search_path.
var severalWords = regexp.MustCompile(`^[A-Za-z][a-z]+([ _.][A-Za-z][a-z]+|[A-Z][a-z]+)+$`)

// mayBeSecret reports whether the pair is more likely the end of a password than a parameter.
func (p dsnParam) mayBeSecret() bool {
	return p.afterPassword && libpqName(p.key) == "" && !clientOnly.MatchString(p.key) && !severalWords.MatchString(p.key)
}

// translateDSN rewrites an application's connection string in libpq's syntax, and returns the names
// of the parameters that it dropped. What it cannot take apart is left for pg.ParseDSN to refuse. envMode is PGSSLMODE.
func translateDSN(text, envMode string) (dsn string, ignored []string, bad *Error) {
	npgsql, split := isNpgsql(text), splitDSN
	if npgsql {
		split = splitNpgsql
	}
	c, ok := split(text)
	switch {
	case urlScheme.MatchString(text) && strings.ContainsAny(text, "\r\n"):
		return "", nil, newError("the DSN has more than one line", "write the URL alone, on one line")
	case !ok && npgsql:
		return "", nil, newError("the DSN looks like Npgsql's Host=…;Port=…, but a part of it is not key=value", "put a value that contains ; in double quotes")
	case !ok && strings.HasPrefix(text, "jdbc:postgresql://"):
		return "", nil, newError("the JDBC URL has an invalid % escape", "write % as %25")
	case !ok:
		return text, nil, nil
	}
	if ignored, bad = c.translateNames(); bad != nil {
		return "", nil, bad
	}
	if bad = c.translateTLS(envMode); bad != nil {
		return "", nil, bad
	}
	if npgsql {
		if host, _ := c.get("host"); host == "" {
			return "", nil, newError("the DSN looks like Npgsql's Host=…;Port=…, but has no Host", "add Host=, or write a postgres:// URL")
		}
		c.makeURL()
	}
	return c.String(), ignored, nil
}

// translateNames renames the parameters that libpq has too, and drops those that only configure a client.
func (c *connString) translateNames() (ignored []string, bad *Error) {
	all := c.params
	c.params = nil
	written := map[string]string{} // libpq's name to the name in the DSN
	for _, p := range all {
		name, folded := libpqName(p.key), fold(p.key)
		if name == "" {
			if !c.foreign && !clientOnly.MatchString(p.key) && (!camelCase.MatchString(p.key) || slices.Contains(serverCamelCase, folded)) {
				c.params = append(c.params, p) // a setting of the server
				continue
			}
			shown := p.key
			if p.mayBeSecret() {
				shown = "the one after the password"
			}
			if protective.MatchString(folded) && !harmless.MatchString(folded) && !slices.Contains(notAsked, strings.ToLower(p.value)) {
				return nil, newError("the DSN has a parameter that walpost can neither honor nor safely ignore: "+shown,
					"remove it; TLS is set with sslmode, sslrootcert, sslcert and sslkey")
			}
			ignored = append(ignored, shown)
			continue
		}
		value := p.value
		if name == "require_auth" || tlsValues[name] != nil && name != "sslfactory" {
			value = cmp.Or(libpqValues[fold(value)], strings.ToLower(strings.TrimSpace(value)))
		}
		if earlier, ok := c.get(name); ok && stronger(name, earlier, value) {
			continue
		} else if ok && stronger(name, value, earlier) {
			c.take(name)
		}
		if earlier, ok := c.get(name); ok && earlier != value && written[name] != p.key && (c.foreign || name != "dbname") {
			return nil, newError(written[name]+" and "+p.key+" name the same parameter of the DSN and have different values", "keep one of them")
		}
		written[name] = p.key
		if name != p.key || value != p.value {
			p = dsnParam{key: name, value: value}
		}
		c.params = append(c.params, p)
	}
	return ignored, nil
}
