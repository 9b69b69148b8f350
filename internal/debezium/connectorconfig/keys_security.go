package connectorconfig

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// secure says what security.protocol asks for.
func (r *reading) secure() (tls, sasl bool) {
	p := strings.ToUpper(r.producerValue("security.protocol", "PLAINTEXT"))
	return strings.HasSuffix(p, "SSL"), strings.HasPrefix(p, "SASL_")
}

// securityRules are about TLS and SASL to the brokers.
func securityRules() []rule {
	const goTLS = "walpost uses TLS 1.2 or later with secure cipher suites"
	const unused = "applies to a SASL mechanism that walpost does not support"
	const class = "walpost cannot run a Java class"
	return append(tokenRules(), []rule{
		{key: "security.protocol", own: true, decide: decideProtocol},
		{key: "sasl.mechanism", own: true, decide: decideMechanism},
		{key: "sasl.jaas.config", own: true, decide: ofMechanism(decideJAAS)},
		{key: loginHandlerKey, own: true, decide: ofMechanism(decideHandler)},
		{key: "sasl.client.callback.handler.class", own: true, decide: ofMechanism(decideHandler)},
		{key: "sasl.login.class", decide: ofMechanism(refuse(class, "remove it; walpost takes the login from sasl.jaas.config"))},
		{key: "sasl.*", decide: ignore(unused)},
		{key: "security.providers", decide: refuse(class, "remove it")},
		{key: "ssl.truststore.location", own: true, decide: withTLS(decideStore("certificate authorities", "kafka.tls.ca_file"))},
		{key: "ssl.truststore.type", own: true, decide: decideStoreType},
		{key: "ssl.truststore.password", own: true, decide: decideStorePassword("ssl.truststore.location", "kafka.tls.ca_password")},
		{key: "ssl.truststore.certificates", own: true, decide: withTLS(func(r *reading, s *setting) verdict {
			text := pemText(s.value)
			if text == "" {
				return refused("the value contains no PEM certificate", "start the value with -----BEGIN CERTIFICATE-----, or set ssl.truststore.location to a file")
			}
			r.over("kafka.tls.ca_file", text, s)
			return same("certificate authorities")
		})},
		{key: "ssl.keystore.location", own: true, decide: withTLS(decideStore("client certificate and key", "kafka.tls.cert_file", "kafka.tls.key_file"))},
		{key: "ssl.keystore.type", own: true, decide: decideStoreType},
		{key: "ssl.keystore.password", own: true, decide: decideStorePassword("ssl.keystore.location", "kafka.tls.key_password")},
		{key: "ssl.keystore.certificate.chain", own: true, decide: decideKeystoreText("kafka.tls.cert_file", "CERTIFICATE", "ssl.keystore.key", "client certificate")},
		{key: "ssl.keystore.key", own: true, decide: decideKeystoreText("kafka.tls.key_file", "PRIVATE KEY", "ssl.keystore.certificate.chain", "client key")},
		{key: "ssl.key.password", own: true, decide: decideKeyPassword},
		{key: "ssl.endpoint.identification.algorithm", own: true, decide: decideHostnames},
		{key: "ssl.protocol", decide: ignore(goTLS)},
		{key: "ssl.enabled.protocols", decide: ignore(goTLS)},
		{key: "ssl.cipher.suites", decide: ignore(goTLS)},
		{key: "ssl.provider", decide: ignore(goTLS)},
		{key: "ssl.keymanager.algorithm", decide: ignore(goTLS)},
		{key: "ssl.trustmanager.algorithm", decide: ignore(goTLS)},
		{key: "ssl.secure.random.implementation", decide: ignore(goTLS)},
		{key: "ssl.engine.factory.class", decide: refuse(class, "remove it")},
	}...)
}

func decideProtocol(r *reading, s *setting) verdict {
	v := oneOf([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, "TLS and SASL to the brokers", func(*reading, string) {})(r, s)
	if v.severity == SeverityRefused {
		return v
	}
	tls, sasl := r.secure()
	r.over("kafka.tls.enabled", fmt.Sprint(tls), s)
	if !sasl {
		return v
	}
	mechanism := r.producerValue("sasl.mechanism", "")
	if mechanism == "" {
		return refused("SASL without sasl.mechanism means GSSAPI, which walpost does not support", "add sasl.mechanism=PLAIN or SCRAM-SHA-512, and sasl.jaas.config")
	}
	if r.producer("sasl.jaas.config") == nil {
		return refused("SASL requires credentials, but sasl.jaas.config is not set", "add sasl.jaas.config with the same prefix")
	}
	if r.usesTokens() && !tls {
		r.over("kafka.sasl.allow_plaintext", "true", s)
		return noted(v.does+"; the token is sent unencrypted, as with Debezium", "")
	}
	if mechanism == "PLAIN" && !tls {
		r.over("kafka.sasl.allow_plaintext", "true", s)
		return noted(v.does+"; the password is sent unencrypted, as with Debezium", "")
	}
	return v
}

var mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", mskMechanism}

// ofMechanism decides about what belongs to the mechanism. Of a refused one nothing more is to be said.
func ofMechanism(next decide) decide {
	return func(r *reading, s *setting) verdict {
		_, sasl := r.secure()
		switch m := r.producer("sasl.mechanism"); {
		case !sasl:
		case m != nil && m.unresolved != nil:
			return later(m.unresolved)
		case !slices.Contains(mechanisms, strings.ToUpper(r.producerValue("sasl.mechanism", ""))):
			return ignored("applies to a SASL mechanism that walpost does not support")
		}
		return next(r, s)
	}
}

func decideMechanism(r *reading, s *setting) verdict {
	if _, sasl := r.secure(); !sasl {
		return ignored("security.protocol does not use SASL")
	}
	v := strings.ToUpper(strings.TrimSpace(s.value))
	if !slices.Contains(mechanisms, v) {
		return refused("walpost supports only PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and AWS_MSK_IAM", "create a Kafka user for walpost with one of these mechanisms")
	}
	if r.usesTokens() {
		return decideTokenMechanism(r, s)
	}
	r.over("kafka.sasl.mechanism", v, s)
	return same("SASL mechanism")
}

func decideJAAS(r *reading, s *setting) verdict {
	if _, sasl := r.secure(); !sasl {
		return ignored("security.protocol does not use SASL")
	}
	if r.usesTokens() {
		return decideTokenJAAS(r, s)
	}
	const hint = `use org.apache.kafka.common.security.scram.ScramLoginModule required username="…" password="…"; or the PlainLoginModule`
	j, ok := parseJAAS(s.value)
	if !ok {
		return refused("expected exactly one login module entry", hint)
	}
	mechanism := strings.ToUpper(r.producerValue("sasl.mechanism", ""))
	want := "PlainLoginModule"
	if strings.HasPrefix(mechanism, "SCRAM-") {
		want = "ScramLoginModule"
	}
	if short(j.module) != want {
		return refused("its login module does not match sasl.mechanism, which needs "+want, hint)
	}
	if j.options["tokenauth"] == "true" {
		return refused("walpost does not support delegation tokens", "create a Kafka user with a password for walpost")
	}
	user, password := j.options["username"], j.options["password"]
	if user == "" || password == "" {
		return refused("the username or password is missing", hint)
	}
	r.over("kafka.sasl.username", user, s).Secret = false
	r.over("kafka.sasl.password", password, s).Secret = true
	return same("SASL user and password")
}

// pemBlock is one of PEM as Java takes it: with any blanks in it.
var pemBlock = regexp.MustCompile(`-----BEGIN ([A-Z ]+)-----([A-Za-z0-9+/=\s]+)-----END [A-Z ]+-----`)

// pemText gives PEM its line breaks back, which a properties file takes away.
func pemText(value string) string {
	var b strings.Builder
	for _, m := range pemBlock.FindAllStringSubmatch(value, -1) {
		fmt.Fprintf(&b, "-----BEGIN %[1]s-----\n%[2]s\n-----END %[1]s-----\n", m[1], strings.Join(strings.Fields(m[2]), "\n"))
	}
	return b.String()
}

// decideStorePassword takes the password of a store that is in use.
func decideStorePassword(store, option string) decide {
	return func(r *reading, s *setting) verdict {
		if tls, _ := r.secure(); !tls || r.producer(store) == nil {
			return ignored("no store is in use")
		}
		r.over(option, strings.TrimSpace(s.value), s).Secret = true
		return same("password of the store")
	}
}

// withTLS lets next decide about a key that has an effect only with TLS.
func withTLS(next decide) decide {
	return func(r *reading, s *setting) verdict {
		if tls, _ := r.secure(); !tls {
			return ignored("security.protocol does not use TLS")
		}
		return next(r, s)
	}
}

// decideStore passes the path of a store on to walpost's options.
func decideStore(does string, options ...string) decide {
	return func(r *reading, s *setting) verdict {
		for _, option := range options {
			r.over(option, strings.TrimSpace(s.value), s)
		}
		return same(does)
	}
}

// decideHostnames follows an empty algorithm only with a truststore: the system's CAs issue certificates to anyone.
func decideHostnames(r *reading, s *setting) verdict {
	const verified = "broker host names are verified"
	tls, _ := r.secure()
	switch v := strings.TrimSpace(s.value); {
	case strings.EqualFold(v, "https"):
		return same(verified)
	case v != "":
		return malformed(s, "use https")
	case !tls:
		return ignored("security.protocol does not use TLS")
	case r.producerValue("ssl.truststore.location", "") == "" && r.producer("ssl.truststore.certificates") == nil:
		return differs(Ignored, verified+", because no truststore is set", "Debezium skips host name verification",
			"set kafka.tls.ca_file and kafka.tls.skip_hostname_verify if the certificates do not match the broker host names")
	}
	r.over("kafka.tls.skip_hostname_verify", "true", s)
	return noted("turns on kafka.tls.skip_hostname_verify unless kafka.tls.server_name is set: the brokers' CA is verified, but not their host names", "")
}

// decideKeystoreText takes a client's certificate, or its key, where it stands in the configuration itself.
func decideKeystoreText(option, kind, other, does string) decide {
	return withTLS(func(r *reading, s *setting) verdict {
		text := pemText(s.value)
		if !strings.Contains(text, kind+"-----") {
			return refused("the value contains no "+strings.ToLower(kind)+" in PEM format", "start the value with -----BEGIN "+kind+"-----, or set ssl.keystore.location to a file")
		}
		if r.producer(other) == nil {
			return refused("set without "+other+", which Kafka's client does not accept", "add "+other)
		}
		r.over(option, text, s)
		return same(does)
	})
}

func decideStoreType(r *reading, s *setting) verdict {
	if !slices.Contains([]string{"PEM", "JKS", "PKCS12"}, strings.ToUpper(strings.TrimSpace(s.value))) {
		return refused("walpost reads PEM, JKS and PKCS12", "export the store as one of these")
	}
	if tls, _ := r.secure(); !tls {
		return ignored("security.protocol does not use TLS")
	}
	return same("type of the store")
}

func decideKeyPassword(r *reading, s *setting) verdict {
	if tls, _ := r.secure(); !tls || r.producer("ssl.keystore.location") == nil && r.producer("ssl.keystore.key") == nil {
		return ignored("no client key is in use")
	}
	if r.producer("ssl.keystore.password") != nil {
		if r.producerValue("ssl.keystore.password", "") != strings.TrimSpace(s.value) {
			return refused("the key and its keystore have different passwords, but walpost uses one for both", "change the key's password to the keystore's with keytool -keypasswd")
		}
		return ignored("same as the keystore password")
	}
	r.over("kafka.tls.key_password", strings.TrimSpace(s.value), s).Secret = true
	return same("password of the client key")
}
