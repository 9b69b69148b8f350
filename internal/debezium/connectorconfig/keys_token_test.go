package connectorconfig

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

const (
	testKafkaHandler   = kafkaOAuth + "OAuthBearerLoginCallbackHandler"
	testStrimziHandler = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
)

// oauthKeys is a producer with OAUTHBEARER over TLS. more are further keys and values.
func oauthKeys(handler, options string, more ...string) map[string]string {
	const p = producerOverride
	keys := map[string]string{
		p + "bootstrap.servers": "k:9093", p + "security.protocol": "SASL_SSL", p + "sasl.mechanism": "OAUTHBEARER",
		p + "sasl.jaas.config": kafkaOAuth + "OAuthBearerLoginModule required " + options + ";",
	}
	if handler != "" {
		keys[p+loginHandlerKey] = handler
	}
	for i := 0; i < len(more); i += 2 {
		keys[p+more[i]] = more[i+1]
	}
	return keys
}

func mskKeys(options string) map[string]string {
	return oauthKeys("", "", "sasl.mechanism", mskMechanism, "sasl.client.callback.handler.class", awsIAMHandler,
		"sasl.jaas.config", "software.amazon.msk.auth.iam.IAMLoginModule required "+options+";")
}

// loadSpec gives the configuration that walpost runs with.
func loadSpec(t *testing.T, spec *Spec, environ ...string) *config.Config {
	t.Helper()
	cfg, err := config.Load(config.Sources{
		Environ:  append(environ, "WALPOST_DEBEZIUM=c.properties"),
		ReadFile: func(string) ([]byte, error) { return nil, fs.ErrNotExist },
		Foreign: func(config.Debezium) (values []config.Value, _ []config.Warning, _ error) {
			for _, o := range spec.Overlay() {
				values = append(values, config.Value{Name: o.Name, Text: o.Text, Origin: o.Origin})
			}
			return values, nil, nil
		},
	})
	must.OK(t, err)
	return cfg
}

func TestTokenLogins(t *testing.T) {
	t.Parallel()
	const endpoint, secret = "https://idp.example/token", "s3cr3t-value"
	oidc := config.OAuth{Source: "oidc", TokenEndpoint: endpoint, ClientID: "relay", ClientSecret: secret}
	with := func(change func(*config.OAuth)) config.OAuth {
		o := oidc
		change(&o)
		return o
	}
	connect := func(authentication string) string {
		return "kind: KafkaConnect\napiVersion: kafka.strimzi.io/v1\nspec: {bootstrapServers: 'k:9093', tls: {}, authentication: " + authentication + "}\n"
	}
	for name, c := range map[string]struct {
		keys    map[string]string
		worker  string
		environ []string
		oauth   config.OAuth
		aws     config.AWS
	}{
		"Confluent Cloud": {
			keys: oauthKeys(testKafkaHandler, `clientId='relay' clientSecret='`+secret+`' scope='a b' extension_logicalCluster='lkc-1' extension_identityPoolId='p1,p2'`, endpointKey, endpoint),
			oauth: with(func(o *config.OAuth) {
				o.Scope, o.Extensions = "a b", map[string]string{"logicalCluster": "lkc-1", "identityPoolId": "p1,p2"}
			}),
		},
		"Kafka's keys win over JAAS": {
			keys:  oauthKeys(testKafkaHandler, `clientId="old" clientSecret="older"`, endpointKey, endpoint, clientIDKey, "relay", clientSecretKey, secret),
			oauth: oidc,
		},
		"Kafka's token file": {
			keys:  oauthKeys(kafkaOAuth+"secured.OAuthBearerLoginCallbackHandler", "", endpointKey, "file:///run/token"),
			oauth: config.OAuth{Source: "file", TokenFile: "/run/token"},
		},
		"Strimzi, with its variables": {
			keys:    oauthKeys(testStrimziHandler, `oauth.client.id="relay" oauth.token.endpoint.uri="`+endpoint+`" oauth.audience="kafka" oauth.sasl.extension.team="a"`),
			environ: []string{"OAUTH_CLIENT_SECRET=" + secret},
			oauth:   with(func(o *config.OAuth) { o.Audience, o.Extensions = "kafka", map[string]string{"team": "a"} }),
		},
		"Strimzi's resource": {
			worker:  connect("{type: oauth, tokenEndpointUri: '" + endpoint + "', clientId: relay, clientSecret: {secretName: s, key: k}}"),
			environ: []string{"WALPOST_KAFKA_SASL_OAUTH_CLIENT_SECRET=" + secret},
			oauth:   oidc,
		},
		"Strimzi's resource for MSK": {
			worker: connect("{type: custom, sasl: true, config: {sasl.mechanism: AWS_MSK_IAM, sasl.jaas.config: 'software.amazon.msk.auth.iam.IAMLoginModule required;'}}"),
			oauth:  config.OAuth{Source: "aws"},
		},
		"AWS_MSK_IAM with a role": {
			keys:  mskKeys(`awsRoleArn="arn:aws:iam::1:role/r" awsStsRegion="eu-west-1" awsRoleExternalId="x" awsRoleAccessKeyId="AKID" awsRoleSecretAccessKey="` + secret + `" awsDebugCreds=true`),
			oauth: config.OAuth{Source: "aws"},
			aws:   config.AWS{RoleARN: "arn:aws:iam::1:role/r", RoleSessionName: "aws-msk-iam-auth", RoleExternalID: "x", STSRegion: "eu-west-1", AccessKeyID: "AKID", SecretAccessKey: secret},
		},
		"AWS's OAuth handler with a profile": {
			keys:  oauthKeys(awsOAuthHandler, `awsProfileName="prod"`, "sasl.client.callback.handler.class", awsOAuthHandler),
			oauth: config.OAuth{Source: "aws"}, aws: config.AWS{Profile: "prod"},
		},
		"Google": {keys: oauthKeys("com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler", ""), oauth: config.OAuth{Source: "google"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spec, report, err := readMap(t, c.keys, func(o *Options) {
				if o.Environ = c.environ; c.worker != "" {
					o.Worker, o.WorkerData = "w.yaml", []byte(c.worker)
				}
			})
			must.OK(t, err)
			got := loadSpec(t, spec, c.environ...).Kafka
			if diff := cmp.Diff(config.SASL{Mechanism: "OAUTHBEARER", OAuth: c.oauth, AWS: c.aws}, got.SASL); diff != "" || !got.TLS.Enabled {
				t.Errorf("TLS %v, SASL (-want +got):\n%s", got.TLS.Enabled, diff)
			}
			var shown strings.Builder
			must.OK(t, Convert(&shown, spec, "c.properties"))
			for _, e := range report.Entries {
				shown.WriteString(e.Value + e.Does + e.Hint.String())
			}
			if strings.Contains(shown.String(), secret) || !strings.Contains(shown.String(), "mechanism: \"OAUTHBEARER\"") {
				t.Errorf("convert and explain show:\n%s", &shown)
			}
		})
	}
}

func TestTokenLoginsThatAreRefused(t *testing.T) {
	t.Parallel()
	const p, jaas = producerOverride, producerOverride + "sasl.jaas.config"
	kafka := oauthKeys(testKafkaHandler, "", endpointKey, "https://idp.example/token")
	option := func(keys map[string]string, name string) decided {
		return decided{jaas, strings.TrimSuffix(keys[jaas], ";") + name + `="x";`, Refused, SeverityRefused, name, keys}
	}
	testDecisions(t, []decided{
		{p + "sasl.mechanism", "OAUTHBEARER", Refused, SeverityRefused, "unsigned tokens", oauthKeys("", `unsecuredLoginStringClaim_sub="a"`)},
		{p + "sasl.mechanism", "OAUTHBEARER", Refused, SeverityRefused, endpointKey, oauthKeys(testKafkaHandler, "")},
		{p + loginHandlerKey, "com.example.Handler", Refused, SeverityRefused, "kafka.sasl.oauth", kafka},
		{p + "sasl.oauthbearer.jwt.retriever.class", kafkaOAuth + "JwtBearerJwtRetriever", Refused, SeverityRefused, "client credentials", kafka},
		{p + "sasl.oauthbearer.assertion.private.key.file", "/k.pem", Refused, SeverityRefused, "sign", kafka},
		{p + endpointKey, "idp.example", Refused, SeverityRefused, "https://", kafka},
		{p + endpointKey, "idp.example", Ignored, SeverityNote, "Handler", nil},
		option(kafka, "ssl.keystore.location"),
		option(kafka, "extension_auth"),
		option(oauthKeys(testStrimziHandler, ""), "oauth.refresh.token"),
		option(oauthKeys(testStrimziHandler, ""), "oauth.password.grant.username"),
		option(mskKeys(""), "awsMskRegionProvider"),
		{factoryKey, "com.example.Factory", Refused, SeverityRefused, "Java class", nil},
		{factoryKey, awsFactory, Refused, SeverityRefused, "verified TLS", map[string]string{"database.sslmode": "disable"}},
		{"database.iamHost", "other", Refused, SeverityRefused, "database.hostname", map[string]string{factoryKey: awsFactory}},
	})
}

func TestAWSConnectionFactory(t *testing.T) {
	t.Parallel()
	spec, report, err := readMap(t, map[string]string{factoryKey: awsFactory, "database.sslmode": "require", "database.iamRegion": "eu-west-1"})
	must.OK(t, err)
	got := loadSpec(t, spec).Postgres
	if got.Token != (config.DatabaseToken{Source: "aws", AWSRegion: "eu-west-1"}) || !strings.Contains(got.DSN, "sslmode=verify-full") {
		t.Errorf("got %+v", got)
	}
	if e := entry(t, report, factoryKey); !strings.Contains(e.Hint.String(), "PGSSLROOTCERT") {
		t.Errorf("got %+v", e)
	}
}

func TestOwnLoginOverridesTokens(t *testing.T) {
	t.Parallel()
	spec, _, err := readMap(t, mskKeys(`awsProfileName="prod"`))
	must.OK(t, err)
	got := loadSpec(t, spec, "WALPOST_KAFKA_SASL_MECHANISM=SCRAM-SHA-512", "WALPOST_KAFKA_SASL_USERNAME=u", "WALPOST_KAFKA_SASL_PASSWORD=p")
	if got.Kafka.SASL.Mechanism != "SCRAM-SHA-512" {
		t.Errorf("got %+v", got.Kafka.SASL)
	}
}
