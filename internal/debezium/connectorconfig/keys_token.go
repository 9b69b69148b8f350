package connectorconfig

import (
	"net/url"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/config"
)

// mskMechanism is the SASL mechanism of AWS's Java library. An IAM listener of MSK also
// accepts OAUTHBEARER with the same credentials and policy, which is what walpost sends.
const mskMechanism = "AWS_MSK_IAM"

// handler is the Java code that gets a producer's tokens.
type handler int

const (
	noHandler handler = iota // none is named, or one that walpost does not know
	kafkaHandler
	strimziHandler
	awsHandler
	googleHandler
)

const (
	kafkaOAuth      = "org.apache.kafka.common.security.oauthbearer."
	awsOAuthHandler = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler"
	awsIAMHandler   = "software.amazon.msk.auth.iam.IAMClientCallbackHandler"

	loginHandlerKey = "sasl.login.callback.handler.class"
	endpointKey     = "sasl.oauthbearer.token.endpoint.url"
	clientIDKey     = "sasl.oauthbearer.client.credentials.client.id"
	clientSecretKey = "sasl.oauthbearer.client.credentials.client.secret"
	scopeKey        = "sasl.oauthbearer.scope"

	ownLogin = "remove the producer's security.protocol and sasl.* keys, and set walpost's kafka.tls and kafka.sasl.oauth instead"
)

var handlers = map[string]handler{
	kafkaOAuth + "OAuthBearerLoginCallbackHandler":                      kafkaHandler,
	kafkaOAuth + "secured.OAuthBearerLoginCallbackHandler":              kafkaHandler,
	"io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler": strimziHandler,
	"com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler":        googleHandler,
	awsOAuthHandler: awsHandler,
}

func (r *reading) mechanism() string { return strings.ToUpper(r.producerValue("sasl.mechanism", "")) }

func (r *reading) usesTokens() bool {
	_, sasl := r.secure()
	return sasl && (r.mechanism() == config.SASLOAuthBearer || r.mechanism() == mskMechanism)
}

func (r *reading) handler() handler {
	switch {
	case !r.usesTokens():
		return noHandler
	case r.mechanism() == mskMechanism:
		return awsHandler
	}
	return handlers[r.producerValue(loginHandlerKey, "")]
}

// tokenRules are the keys of Kafka's own login handler.
func tokenRules() []rule {
	option := func(name, does string) decide {
		return ofKafkaHandler(func(r *reading, s *setting) verdict {
			r.overLogin(name, s.value, s)
			return same(does)
		})
	}
	return []rule{
		{key: endpointKey, own: true, decide: ofKafkaHandler(decideEndpoint)},
		{key: clientIDKey, own: true, decide: option("oauth.client_id", "OIDC client id")},
		{key: clientSecretKey, own: true, decide: option("oauth.client_secret", "OIDC client secret")},
		{key: scopeKey, own: true, decide: option("oauth.scope", "scope of the token")},
		{key: "sasl.oauthbearer.assertion.file", own: true, decide: option("oauth.client_assertion_file", "client assertion")},
		{key: "sasl.oauthbearer.assertion.private.key.file", own: true, decide: ofKafkaHandler(func(r *reading, _ *setting) verdict {
			if r.producer("sasl.oauthbearer.assertion.file") != nil {
				return ignored("sasl.oauthbearer.assertion.file is used")
			}
			return refused("walpost does not sign client assertions", "use a client secret, or name a signed assertion in sasl.oauthbearer.assertion.file")
		})},
		{key: "sasl.oauthbearer.jwt.retriever.class", own: true, decide: ofKafkaHandler(func(_ *reading, s *setting) verdict {
			class := strings.TrimPrefix(strings.TrimSpace(s.value), kafkaOAuth)
			if !slices.Contains([]string{"DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"}, class) {
				return refused("walpost gets tokens by the client credentials grant or from a file", "remove it, and use a client secret or a file: URL in "+endpointKey)
			}
			return same("tokens come from " + endpointKey)
		})},
		{key: "sasl.oauthbearer.header.urlencode", decide: ignore("walpost URL-encodes the client's credentials, and sends them in the request body if the header is refused")},
		{key: "sasl.oauthbearer.assertion.*", decide: ignore("it applies to assertions that the client signs")},
		{key: "sasl.oauthbearer.*", decide: ignore("it is for validating tokens, which walpost leaves to the broker")},
		{key: "sasl.login.*", decide: ignore("walpost renews a token after half of its lifetime, and keeps retrying")},
	}
}

func ofKafkaHandler(next decide) decide {
	return func(r *reading, s *setting) verdict {
		if r.handler() != kafkaHandler {
			return ignored("only Kafka's OAuthBearerLoginCallbackHandler reads it")
		}
		return next(r, s)
	}
}

// overLogin sets an option below kafka.sasl. A JAAS entry is secret as a whole, but most of its options are not.
func (r *reading) overLogin(name, value string, s *setting) {
	if value = strings.TrimSpace(value); value == "" {
		return
	}
	name = "kafka.sasl." + name
	secret := slices.ContainsFunc(config.Options(), func(o config.Option) bool { return o.Name == name && o.Secret })
	r.over(name, value, s).Secret = secret || config.Mask(value, false) != value
}

// overEndpoint returns a note if the endpoint has no TLS.
func (r *reading) overEndpoint(endpoint string, s *setting) (note string) {
	r.overLogin("oauth.token_endpoint", endpoint, s)
	if !strings.HasPrefix(strings.ToLower(strings.TrimSpace(endpoint)), "http://") {
		return ""
	}
	r.overLogin("allow_plaintext", "true", s)
	return "the client secret and the token are sent unencrypted, as with Debezium"
}

func decideEndpoint(r *reading, s *setting) verdict {
	u, err := url.Parse(strings.TrimSpace(s.value))
	switch {
	case err == nil && u.Scheme == "file" && u.Path+u.Opaque != "":
		r.overLogin("oauth.token_file", u.Path+u.Opaque, s)
		return same("file with the token")
	case err != nil || u.Scheme != "https" && u.Scheme != "http":
		return malformed(s, "use an https:// or file: URL")
	}
	if note := r.overEndpoint(s.value, s); note != "" {
		return noted("token endpoint; "+note, "")
	}
	return same("token endpoint")
}

func decideTokenMechanism(r *reading, s *setting) verdict {
	r.over("kafka.sasl.mechanism", config.SASLOAuthBearer, s)
	switch r.handler() {
	case awsHandler:
		r.overLogin("oauth.source", config.TokenAWS, s)
	case googleHandler:
		r.overLogin("oauth.source", config.TokenGoogle, s)
	case kafkaHandler:
		if r.producer(endpointKey) == nil {
			return refused("Kafka's login handler has no "+endpointKey, "add it with the same prefix")
		}
	case noHandler:
		if r.producer(loginHandlerKey) == nil {
			return refused("without "+loginHandlerKey+", Kafka creates unsigned tokens for development, which walpost does not",
				"add "+loginHandlerKey+"="+kafkaOAuth+"OAuthBearerLoginCallbackHandler and "+endpointKey)
		}
	}
	if r.mechanism() == mskMechanism {
		return noted("IAM login to MSK", "walpost sends it as OAUTHBEARER, which MSK accepts on the same port and with the same policy")
	}
	return same("SASL mechanism")
}

// decideHandler decides about both the login and the client callback handler.
func decideHandler(r *reading, s *setting) verdict {
	class := strings.TrimSpace(s.value)
	switch {
	case !r.usesTokens():
		return refused("walpost cannot run a Java class", "remove it; walpost takes user and password from sasl.jaas.config")
	case r.handler() == awsHandler && (class == awsIAMHandler || class == awsOAuthHandler),
		r.handler() != noHandler && handlers[class] == r.handler(),
		class == kafkaOAuth+"internals.OAuthBearerSaslClientCallbackHandler" && !strings.HasSuffix(s.key, loginHandlerKey):
		return same("walpost gets its tokens as this class does")
	}
	return refused("walpost cannot run a Java class; it supports only the login handlers of Kafka, Strimzi, AWS and Google", ownLogin)
}

// awsFactory is Debezium's login to RDS and Aurora. It passes database.* keys on to AWS's JDBC wrapper.
const awsFactory = "io.debezium.connector.postgresql.connection.PostgresAwsIamConnectionFactory"

const factoryKey = "database.connection.factory.class"

func databaseTokenRules() []rule {
	option := func(name, does string) decide {
		return func(r *reading, s *setting) verdict {
			r.over(name, strings.TrimSpace(s.value), s)
			return same(does)
		}
	}
	signedFor := func(key, otherwise string) decide {
		return func(r *reading, s *setting) verdict {
			if strings.TrimSpace(s.value) != r.value(key, otherwise) {
				return refused("walpost signs the token for "+key, "name the RDS endpoint itself in database.hostname and database.port")
			}
			return moot("it equals " + key)
		}
	}
	rules := []rule{{key: factoryKey, own: true, decide: decideFactory}}
	for _, prefix := range []string{"database.", "driver."} {
		for _, w := range []rule{
			{key: "iamRegion", decide: option("postgres.token.aws_region", "region of the database")},
			{key: "awsProfile", decide: option("postgres.token.aws_profile", "AWS profile")},
			{key: "iamHost", decide: signedFor("database.hostname", "")},
			{key: "iamDefaultPort", decide: signedFor("database.port", "5432")},
			{key: "iamExpiration", decide: ignore("walpost signs a new token for each connection")},
		} {
			rules = append(rules, rule{key: prefix + w.key, own: true, decide: func(r *reading, s *setting) verdict {
				if r.value(factoryKey, "") != awsFactory {
					return ignored("only Debezium's AWS connection factory reads it")
				}
				return w.decide(r, s)
			}})
		}
	}
	return rules
}

func decideFactory(r *reading, s *setting) verdict {
	if strings.TrimSpace(s.value) != awsFactory {
		return refuseUnless([]string{""}, "walpost cannot run a Java class that opens the connection", "remove it; for IAM logins, name "+awsFactory+" or set postgres.token.source")(r, s)
	}
	const does = "IAM login to RDS or Aurora"
	r.over("postgres.token.source", config.TokenAWS, s)
	switch mode := r.sslMode(); {
	case mode == "disable":
		return refused("walpost sends a database token only over verified TLS, and database.sslmode is disable", "set database.sslmode=verify-full")
	case mode == "verify-full", r.hasRootCert() && (mode == "verify-ca" || mode == "require"):
		return same(does)
	}
	r.spec.Database.VerifyFull = true
	const difference = "walpost connects with sslmode=verify-full, because it sends a token only to a verified server"
	if r.hasRootCert() || r.env["PGSSLROOTCERT"] != "" {
		return noted(does, difference)
	}
	return differs(Honoured, does, difference, "name Amazon's certificate bundle for RDS in PGSSLROOTCERT or database.sslrootcert")
}
