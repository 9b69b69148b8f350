package connectorconfig

import (
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
)

// The classes that are meant, and how Connect lets them be abbreviated.
var (
	connectorClasses = []string{"io.debezium.connector.postgresql.PostgresConnector", "PostgresConnector", "Postgres"}
	topicPrefixForm  = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
)

// identityRules name the connector.
func identityRules() []rule {
	return []rule{
		{key: "name", decide: text("connector name, used to find the stored offset", func(r *reading, v string) { r.spec.Name = v })},
		{key: "connector.class", show: true, own: true, decide: decideClass},
		{key: "topic.prefix", show: true, decide: decideTopicPrefix},
	}
}

// cloudConverters are the converters that correspond to Confluent Cloud's formats.
const cloudConverters = "JSON is " + kafkaconnect.ClassJSON + " with schemas.enable=false, and STRING is " + kafkaconnect.ClassString +
	"; AVRO is " + registry.ClassConfluentAvro + ", JSON_SR is " + registry.ClassJSONSchema + ", and PROTOBUF is " + registry.ClassProtobuf +
	", each with schema.registry.url"

func decideClass(r *reading, s *setting) verdict {
	class := strings.TrimSpace(s.value)
	if slices.Contains(connectorClasses, class) {
		return same("the PostgreSQL connector")
	}
	if class == "" {
		return refused("not set, so walpost cannot determine whether this is a PostgreSQL connector", "add connector.class="+connectorClasses[0])
	}
	if class == "PostgresCdcSourceV2" {
		return refused("Confluent Cloud's managed Debezium connector names its converters with keys of its own",
			"set connector.class="+connectorClasses[0]+" and plugin.name=pgoutput, and replace output.key.format and output.data.format with key.converter and value.converter: "+cloudConverters)
	}
	return refused("walpost replaces only Debezium's PostgreSQL connector", "pass the configuration of a "+connectorClasses[0])
}

func decideTopicPrefix(r *reading, s *setting) verdict {
	v := strings.TrimSpace(s.value)
	if !s.set {
		return refused("not set, and Debezium has no default", "add topic.prefix; Debezium 1.x called it database.server.name")
	}
	if !topicPrefixForm.MatchString(v) {
		return malformed(s, "use letters, digits, dots, hyphens and underscores")
	}
	r.spec.Router.TopicPrefix = v
	return same("used in the first context header, the heartbeat topic and schema names")
}

// databaseRules say how to connect.
func databaseRules() []rule {
	const pooled = "walpost sets its own limits on connections"
	return slices.Concat(tlsRules("database.", "prefer"), tlsRules("driver.", ""), []rule{
		{key: "database.hostname", show: true, own: true, decide: decideHost},
		{key: "database.port", def: "5432", own: true, decide: decidePort},
		{key: "database.user", show: true, own: true, decide: required("user", "add database.user", func(r *reading, v string) { r.spec.Database.User = v })},
		{key: "database.password", own: true, decide: func(r *reading, s *setting) verdict {
			r.spec.Database.Password = s.value
			return same("password")
		}},
		{key: "database.dbname", show: true, own: true, decide: required("database", "add database.dbname", func(r *reading, v string) { r.spec.Database.Name = v })},
		{key: "database.shutdown.drain.timeout.ms", decide: ignore("walpost confirms events as soon as Kafka acknowledges them")},
		{key: "database.tcpKeepAlive", def: "true", own: true, decide: withValue(parseBool, func(_ *reading, _ *setting, v bool) verdict {
			if !v {
				return differs(Ignored, "walpost always enables TCP keep-alives", "Debezium sends no keep-alive probes", "")
			}
			return same("TCP keep-alives")
		})},
		{key: "database.initial.statements", own: true, decide: decideStatements},
		{key: "database.query.timeout.ms", decide: ignore(pooled)},
		{key: "database.ApplicationName", decide: ignore("walpost names its connections after itself and the slot")},
		{key: "database.connectTimeout", decide: ignore(pooled)},
		{key: "database.loginTimeout", decide: ignore(pooled)},
		{key: "database.socketTimeout", decide: ignore(pooled)},
		{key: "connection.validation.timeout.ms", decide: ignore(pooled)},
	})
}

// harmless is a setting of the session.
var (
	harmless = regexp.MustCompile(`(?i)^\s*set\s+(session\s+|local\s+)?([a-z_.]+)`)
	roles    = []string{"role", "authorization", "session_authorization", "row_security"}
)

// decideStatements: ; parts them, and ;; is one in a statement. Another role sees other rows.
func decideStatements(_ *reading, s *setting) verdict {
	others := false
	for statement := range strings.SplitSeq(strings.ReplaceAll(s.value, ";;", " "), ";") {
		m := harmless.FindStringSubmatch(statement)
		if m != nil && slices.Contains(roles, strings.ToLower(m[2])) {
			return refused("walpost does not switch roles after login", "set database.user to that role, or set it for the user: alter role … in database … set role = …")
		}
		others = others || m == nil && strings.TrimSpace(statement) != ""
	}
	if others {
		return differs(Ignored, "walpost does not run these statements", "Debezium runs them on each of its connections", "run them once manually if they create required objects")
	}
	return ignored("settings of Debezium's own sessions")
}

func decideHost(r *reading, s *setting) verdict {
	v := strings.TrimSpace(s.value)
	if strings.ContainsAny(v, "/<> ") || strings.Contains(v, ":") && net.ParseIP(strings.Trim(v, "[]")) == nil {
		return malformed(s, "specify only the host name, and set the port in database.port")
	}
	return required("server", "add database.hostname", func(r *reading, v string) { r.spec.Database.Hostname = v })(r, s)
}

func decidePort(r *reading, s *setting) verdict {
	n, hint := parseInt(s, 1)
	if hint == "" && n > 65535 {
		hint = "use a port, at most 65535"
	}
	if hint != "" {
		return malformed(s, hint)
	}
	r.spec.Database.Port = n
	return same("port")
}
