package config

import (
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/pg"
)

// setDirectly says that the user has set an option in walpost's own configuration. What comes
// from a connector's file may be left unused, because the user can override its login.
func (l *loader) setDirectly(name string) bool {
	from, ok := l.foreign[name]
	return l.set(name) && (!ok || from.Origin != l.cfg.Origin(name))
}

// checkUnused refuses options that the chosen source does not use.
func (l *loader) checkUnused(table []tokenOption, sourceOption, source string) {
	for _, t := range table {
		if !l.setDirectly(t.name) || l.bad[t.name] || source != "" && (t.sources == nil || slices.Contains(t.sources, source)) {
			continue
		}
		if source == "" {
			l.failAt(t.name, "set, but "+sourceOption+" is not", "set it, or remove this")
		} else {
			l.failAt(t.name, "set, but the token source "+source+" does not use it", "remove it, or set "+sourceOption+" to "+strings.Join(t.sources, " or "))
		}
	}
}

func (l *loader) checkDatabaseToken() {
	p := &l.cfg.Postgres
	if l.bad[databaseSource] {
		return
	}
	l.checkUnused(databaseTokenTable(), databaseSource, p.Token.Source)
	if p.Token.Source == "" || p.DSN == "" {
		return // a server that the PG* variables name is checked when it is connected to
	}
	// The table's owner runs commands with the relay's configuration and a DSN of its own.
	if dsn := l.cfg.origins[dsnKey]; dsn.layer > l.cfg.origins[databaseSource].layer && hasPassword(p.DSN) {
		if dsn.layer != layerFlag { // it may be the relay's own DSN, with a forgotten password
			l.warn(dsn.place+": the password in the DSN overrides "+databaseSource, "to log in with tokens, remove the password")
		}
		p.Token = DatabaseToken{}
		for _, o := range databaseTokenOptions() {
			l.cfg.origins[o.Name] = dsn
		}
		return
	}
	if conn, err := ParseDSNWithoutKey(p.DSN); err == nil && !pg.Verified(&conn.Config) {
		l.failAt(databaseSource, pg.UnverifiedText, pg.UnverifiedHint)
	}
	if l.setDirectly(dsnKey) && hasPassword(p.DSN) {
		l.warn("the password in the DSN is not used, because "+databaseSource+" is set", "remove the password")
	}
}

// checkNoOAuth is for every mechanism other than OAUTHBEARER.
func (l *loader) checkNoOAuth() {
	for _, o := range kafkaTokenOptions() {
		if l.setDirectly(o.Name) && !l.bad[o.Name] {
			l.failAt(o.Name, "set, but kafka.sasl.mechanism is not OAUTHBEARER", "set it to OAUTHBEARER, or remove this")
			return
		}
	}
}

func (l *loader) checkOAuth() {
	s := &l.cfg.Kafka.SASL
	o := &s.OAuth
	for _, name := range []string{"kafka.sasl.username", "kafka.sasl.password"} {
		if l.setDirectly(name) && !l.bad[name] {
			l.failAt(name, "set, but OAUTHBEARER does not use it", "remove it; an OIDC client has kafka.sasl.oauth.client_id and client_secret")
		}
	}
	switch {
	case l.bad[kafkaSource]:
		return
	case o.Source != "":
	case o.TokenFile != "":
		o.Source = TokenFile
	case o.TokenEndpoint != "":
		o.Source = TokenOIDC
	default:
		l.failAt("kafka.sasl.mechanism", "OAUTHBEARER needs a source of tokens", "set kafka.sasl.oauth.token_endpoint or token_file, or "+kafkaSource+" to aws, google or azure")
		return
	}
	l.checkUnused(kafkaTokenTable(), kafkaSource, o.Source)
	switch o.Source {
	case TokenOIDC:
		l.checkOIDC()
	case TokenFile:
		l.require("kafka.sasl.oauth.token_file", o.TokenFile, "the token source file")
		if strings.HasPrefix(o.TokenFile, "eyJ") { // errors name the file
			l.failAt("kafka.sasl.oauth.token_file", "this is a token, not a path", "write the token to a file, and name the file")
		}
	case TokenAWS:
		l.checkAWS()
	}
	for _, name := range slices.Sorted(maps.Keys(o.Extensions)) {
		if !ValidExtension(name, o.Extensions[name]) {
			l.failAt("kafka.sasl.oauth.extensions", quote(name)+" is not a valid SASL extension", "use a name of letters other than auth, and a value of printable ASCII")
		}
	}
	if !l.cfg.Kafka.TLS.Enabled && !l.bad["kafka.tls.enabled"] {
		l.checkPlaintext("kafka.sasl.mechanism", "OAUTHBEARER without TLS sends the token in the clear", "set kafka.tls.enabled")
	}
}

var extensionName, extensionValue = regexp.MustCompile(`^[A-Za-z]+$`), regexp.MustCompile(`^[ -~]+$`)

// ValidExtension says whether OAUTHBEARER can carry an extension (RFC 7628).
func ValidExtension(name, value string) bool {
	return name != "auth" && extensionName.MatchString(name) && extensionValue.MatchString(value)
}

func (l *loader) checkPlaintext(name, what, hint string) {
	if l.cfg.Kafka.SASL.AllowPlaintext {
		l.warn(what, hint)
	} else {
		l.failAt(name, what, hint+", or set kafka.sasl.allow_plaintext if you accept that")
	}
}

func (l *loader) require(name, value, by string) {
	if value == "" && !l.bad[name] {
		l.failAt(name, "not set, and "+by+" needs it", "set it, or WALPOST_"+strings.ToUpper(strings.ReplaceAll(name, ".", "_")))
	}
}

// checkOIDC never quotes the endpoint, which may contain a secret until it has passed.
func (l *loader) checkOIDC() {
	const endpoint, by = "kafka.sasl.oauth.token_endpoint", "the token source oidc"
	o := &l.cfg.Kafka.SASL.OAuth
	switch u, err := url.Parse(o.TokenEndpoint); {
	case o.TokenEndpoint == "":
		l.require(endpoint, "", by)
	case err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http":
		l.failAt(endpoint, "not an HTTPS URL", "write it as https://login.example.com/oauth2/token")
	case Mask(o.TokenEndpoint, false) != o.TokenEndpoint:
		l.failAt(endpoint, "the URL contains credentials", "move them to kafka.sasl.oauth.client_id and client_secret")
	case u.Scheme == "http":
		l.checkPlaintext(endpoint, "an http:// token endpoint gets the client secret and returns the token in the clear", "use https://")
	}
	if o.ClientAssertionFile == "" {
		l.require("kafka.sasl.oauth.client_id", o.ClientID, by)
		l.require("kafka.sasl.oauth.client_secret", o.ClientSecret, by)
	} else if l.setDirectly("kafka.sasl.oauth.client_secret") {
		l.failAt("kafka.sasl.oauth.client_secret", "client_assertion_file is set too", "keep one of them")
	}
	if _, err := o.TLS().ClientConfig(l.src.ReadFile); err != nil {
		l.failAt("kafka.sasl.oauth.ca_file", fileFault(err), "name a readable PEM file, or a Java truststore with kafka.sasl.oauth.ca_password")
	}
}

func (l *loader) checkAWS() {
	a := &l.cfg.Kafka.SASL.AWS
	if a.RoleSessionName != "" || a.RoleExternalID != "" || a.STSRegion != "" {
		l.require("kafka.sasl.aws.role_arn", a.RoleARN, "a session name, external id or STS region")
	}
	if a.AccessKeyID != "" || a.SecretAccessKey != "" || a.SessionToken != "" {
		l.require("kafka.sasl.aws.access_key_id", a.AccessKeyID, "an access key")
		l.require("kafka.sasl.aws.secret_access_key", a.SecretAccessKey, "an access key")
	}
}
