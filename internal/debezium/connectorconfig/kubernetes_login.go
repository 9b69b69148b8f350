package connectorconfig

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/config"
)

// strimziFields maps the fields of authentication type oauth to the JAAS options that Strimzi's operator writes.
var strimziFields = map[string]string{
	"tokenEndpointUri": "oauth.token.endpoint.uri", "clientId": "oauth.client.id", "scope": "oauth.scope", "audience": "oauth.audience",
	"accessTokenLocation": "oauth.access.token.location", "clientAssertionLocation": "oauth.client.assertion.location",
	"clientAssertionType": "oauth.client.assertion.type", "grantType": "oauth.client.credentials.grant.type", "username": "oauth.password.grant.username",
}

// tokenLogin adds the producer's keys for a KafkaConnect whose authentication uses tokens, and says whether it does.
func (f *finder) tokenLogin(spec *node, auth member) bool {
	var pairs []pair
	switch auth.value.scalar("type") {
	case "custom":
		if !slices.Contains([]string{config.SASLOAuthBearer, mskMechanism}, strings.ToUpper(auth.value.scalar("config", "sasl.mechanism"))) {
			return false
		}
		pairs = f.settings(auth.value.get("config"))
	case "oauth":
		pairs = []pair{
			{key: "sasl.mechanism", value: config.SASLOAuthBearer},
			{key: loginHandlerKey, value: "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"},
			{key: "sasl.jaas.config", value: strimziJAAS(auth.value)},
		}
		f.noteSecrets(auth.value)
	default:
		return false
	}
	protocol := "SASL_PLAINTEXT"
	if spec.get("tls") != nil {
		protocol = "SASL_SSL"
	}
	for _, p := range append(pairs, pair{key: "security.protocol", value: protocol}) {
		p.key, p.line = producerWorker+p.key, cmp.Or(p.line, auth.line)
		f.worker = append(f.worker, p)
	}
	return true
}

func strimziJAAS(auth *node) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	text := kafkaOAuth + "OAuthBearerLoginModule required"
	add := func(name string, value *node) {
		if name != "" && value.kind == scalarNode {
			text += ` "` + escape.Replace(name) + `"="` + escape.Replace(value.text) + `"`
		}
	}
	for _, m := range auth.members() {
		add(strimziFields[m.key], m.value)
	}
	for _, m := range auth.get("saslExtensions").members() {
		add("oauth.sasl.extension."+m.key, m.value)
	}
	return text + ";"
}

// noteSecrets says how to pass on the fields that refer to a Secret, which walpost cannot read.
func (f *finder) noteSecrets(auth *node) {
	hints := map[string]string{
		"clientSecret":           "set WALPOST_KAFKA_SASL_OAUTH_CLIENT_SECRET from it",
		"clientAssertion":        "mount it, and set --kafka-sasl-oauth-client-assertion-file",
		"accessToken":            "mount it, and set --kafka-sasl-oauth-token-file",
		"tlsTrustedCertificates": "mount it, and set --kafka-sasl-oauth-ca-file",
		"refreshToken":           "walpost uses no refresh tokens: give the client a secret, and set WALPOST_KAFKA_SASL_OAUTH_CLIENT_SECRET",
	}
	for _, m := range auth.members() {
		if hint := hints[m.key]; hint != "" {
			f.worker = append(f.worker, pair{key: "spec.authentication." + m.key, value: "…", line: m.line, aside: "it refers to a Secret", hint: hint})
		}
	}
}
