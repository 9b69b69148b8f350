package config

import "strings"

// SASLOAuthBearer is the SASL mechanism that logs in with a token.
const SASLOAuthBearer = "OAUTHBEARER"

// The sources of tokens.
const (
	TokenOIDC   = "oidc"
	TokenFile   = "file"
	TokenAWS    = "aws"
	TokenGoogle = "google"
	TokenAzure  = "azure"
)

// AssertionType is the type of OAuth.ClientAssertionFile's content (RFC 7523).
const AssertionType = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"

// OAuth says where the tokens for SASL/OAUTHBEARER come from.
type OAuth struct {
	Source              string
	TokenEndpoint       string
	ClientID            string
	ClientSecret        string
	ClientAssertionFile string
	Scope               string // separated by spaces
	Audience            string
	CAFile              string
	CAPassword          string
	TokenFile           string
	GooglePrincipal     string
	Extensions          map[string]string
}

// TLS is that of the connections to the token endpoint.
func (o *OAuth) TLS() *TLS { return &TLS{Enabled: true, CAFile: o.CAFile, CAPassword: o.CAPassword} }

// AWS adjusts the AWS SDK's credential chain.
type AWS struct {
	Region, Profile                                     string
	RoleARN, RoleSessionName, RoleExternalID, STSRegion string
	AccessKeyID, SecretAccessKey, SessionToken          string
}

// DatabaseToken says where the tokens that replace PostgreSQL's password come from; none are used if Source is empty.
type DatabaseToken struct {
	Source     string
	Scope      string
	AWSRegion  string
	AWSProfile string
}

// tokenOption is an option that only some sources use.
type tokenOption struct {
	name    string
	sources []string // nil: all
	secret  bool
	help    string
	at      func(*Config) any
}

const (
	databaseSource = "postgres.token.source"
	kafkaSource    = "kafka.sasl.oauth.source"
)

func databaseTokenTable() []tokenOption {
	aws := []string{TokenAWS}
	return []tokenOption{
		{"postgres.token.scope", []string{TokenGoogle, TokenAzure}, false, "scope of the database token; by default that of Cloud SQL or Azure Database",
			func(c *Config) any { return &c.Postgres.Token.Scope }},
		{"postgres.token.aws_region", aws, false, "region of the database; by default from its host name, or AWS_REGION",
			func(c *Config) any { return &c.Postgres.Token.AWSRegion }},
		{"postgres.token.aws_profile", aws, false, "AWS profile that signs the database token",
			func(c *Config) any { return &c.Postgres.Token.AWSProfile }},
	}
}

func kafkaTokenTable() []tokenOption {
	oidc, aws := []string{TokenOIDC}, []string{TokenAWS}
	return []tokenOption{
		{"kafka.sasl.oauth.token_endpoint", oidc, false, "URL of the OIDC token endpoint",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.TokenEndpoint }},
		{"kafka.sasl.oauth.client_id", oidc, false, "OIDC client id",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.ClientID }},
		{"kafka.sasl.oauth.client_secret", oidc, true, "OIDC client secret",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.ClientSecret }},
		{"kafka.sasl.oauth.client_assertion_file", oidc, false, "file with a JWT that replaces the client secret",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.ClientAssertionFile }},
		{"kafka.sasl.oauth.scope", []string{TokenOIDC, TokenGoogle, TokenAzure}, false, "scopes to request, separated by spaces",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.Scope }},
		{"kafka.sasl.oauth.audience", oidc, false, "audience to request",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.Audience }},
		{"kafka.sasl.oauth.ca_file", oidc, false, "certificate authorities of the token endpoint; the system's by default",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.CAFile }},
		{"kafka.sasl.oauth.ca_password", oidc, true, "password of the token endpoint's truststore",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.CAPassword }},
		{"kafka.sasl.oauth.token_file", []string{TokenFile}, false, "file with a token that another process renews",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.TokenFile }},
		{"kafka.sasl.oauth.extensions", nil, false, "SASL extensions, such as Confluent Cloud's logicalCluster and identityPoolId",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.Extensions }},
		{"kafka.sasl.oauth.google_principal", []string{TokenGoogle}, false, "principal of the Google credentials, if they do not name it",
			func(c *Config) any { return &c.Kafka.SASL.OAuth.GooglePrincipal }},
		{"kafka.sasl.aws.region", aws, false, "region of the MSK cluster; by default from the brokers' names, or AWS_REGION",
			func(c *Config) any { return &c.Kafka.SASL.AWS.Region }},
		{"kafka.sasl.aws.profile", aws, false, "AWS profile to use for MSK",
			func(c *Config) any { return &c.Kafka.SASL.AWS.Profile }},
		{"kafka.sasl.aws.role_arn", aws, false, "IAM role to assume for MSK",
			func(c *Config) any { return &c.Kafka.SASL.AWS.RoleARN }},
		{"kafka.sasl.aws.role_session_name", aws, false, "session name of the assumed role; walpost by default",
			func(c *Config) any { return &c.Kafka.SASL.AWS.RoleSessionName }},
		{"kafka.sasl.aws.role_external_id", aws, false, "external id of the assumed role",
			func(c *Config) any { return &c.Kafka.SASL.AWS.RoleExternalID }},
		{"kafka.sasl.aws.sts_region", aws, false, "region in which the role is assumed; the cluster's by default",
			func(c *Config) any { return &c.Kafka.SASL.AWS.STSRegion }},
		{"kafka.sasl.aws.access_key_id", aws, false, "AWS access key that replaces the credential chain for MSK",
			func(c *Config) any { return &c.Kafka.SASL.AWS.AccessKeyID }},
		{"kafka.sasl.aws.secret_access_key", aws, true, "secret of the AWS access key",
			func(c *Config) any { return &c.Kafka.SASL.AWS.SecretAccessKey }},
		{"kafka.sasl.aws.session_token", aws, true, "session token of the AWS access key",
			func(c *Config) any { return &c.Kafka.SASL.AWS.SessionToken }},
	}
}

// databaseTokenOptions continue the table's PostgreSQL group. Every command connects, so only the source has a flag.
func databaseTokenOptions() []Option {
	options := []Option{{
		Name: databaseSource, Flag: "postgres-token-source", Group: groupPostgres, Global: true,
		Enum: []string{TokenAWS, TokenGoogle, TokenAzure},
		Help: "log in to PostgreSQL with this cloud's tokens instead of a password",
		at:   func(c *Config) any { return &c.Postgres.Token.Source },
	}}
	for _, t := range databaseTokenTable() {
		o := t.option(groupPostgres)
		o.NoFlag = true
		options = append(options, o)
	}
	return options
}

// kafkaTokenOptions continue the table's Kafka group.
func kafkaTokenOptions() []Option {
	options := []Option{{
		Name: kafkaSource, Flag: "kafka-sasl-oauth-source", Group: groupKafka,
		Enum: []string{TokenOIDC, TokenFile, TokenAWS, TokenGoogle, TokenAzure},
		Help: "where OAUTHBEARER gets its tokens; token_endpoint implies oidc, and token_file implies file",
		at:   func(c *Config) any { return &c.Kafka.SASL.OAuth.Source },
	}}
	for _, t := range kafkaTokenTable() {
		options = append(options, t.option(groupKafka))
	}
	return options
}

func (t *tokenOption) option(group string) Option {
	flag := strings.NewReplacer(".", "-", "_", "-").Replace(t.name)
	return Option{Name: t.name, Flag: flag, Group: group, Help: t.help, Secret: t.secret, NoFlag: t.secret, at: t.at}
}
