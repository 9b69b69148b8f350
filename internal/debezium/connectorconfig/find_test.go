package connectorconfig

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// In every form it is the same connector.
func TestFormsOfOneConnector(t *testing.T) {
	t.Parallel()
	const config = `connector.class: PostgresConnector
topic.prefix: app
database.hostname: db
database.port: 5432
database.user: u
database.dbname: shop
plugin.name: pgoutput
table.include.list: public.outbox
key.converter: StringConverter
value.converter: StringConverter
transforms: outbox
transforms.outbox.type: EventRouter
`
	const group = "transforms.outbox.route.topic.replacement"
	var json, sql, environment, compose, pod strings.Builder
	for line := range strings.Lines(config) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		json.WriteString(`, "` + key + `": "` + value + `"`)
		sql.WriteString(`, '` + key + `' = '` + value + "'\n")
		if strings.HasSuffix(key, ".converter") {
			continue
		}
		name := "DEBEZIUM_SOURCE_" + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
		if strings.HasPrefix(key, "transforms") {
			name = strings.Replace(name, "SOURCE_", "", 1)
		}
		environment.WriteString("export " + name + `="` + value + "\"\n" + name + "=" + value + "  # again\n")
		compose.WriteString("      " + name + ": " + value + "\n")
		pod.WriteString("        - name: " + name + "\n          value: \"" + value + "\"\n")
	}
	object := "{" + json.String()[2:] + "}"
	hashtable := strings.Replace(strings.ReplaceAll(json.String()[2:], `": "`, `" = "`), `"db"`, `"$env:DB_HOST"`, 1)
	hashtable = strings.ReplaceAll(hashtable, ", ", "\n") + "; '" + group + "' = 'x.${routedByValue}'\n"
	indented := func(by string) string {
		return by + strings.ReplaceAll(strings.TrimSpace(config), "\n", "\n"+by) + "\n"
	}
	const server = "DEBEZIUM_SINK_TYPE=kafka\nDEBEZIUM_SINK_KAFKA_PRODUCER_BOOTSTRAP_SERVERS=k:9092\n" +
		"DEBEZIUM_SINK_KAFKA_PRODUCER_KEY_SERIALIZER=" + serializerString + "\nDEBEZIUM_SINK_KAFKA_PRODUCER_VALUE_SERIALIZER=" + serializerString + "\n"
	yamlServer := strings.ReplaceAll(strings.ReplaceAll(server, "=", ": "), "\nD", "\n      D") + "      "
	const kind = "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnector\nmetadata:\n  name: orders\nspec:\n  class: PostgresConnector\n  tasksMax: 1\n  state: running\n  config:\n"
	strimzi := kind + strings.Replace(indented("    "), "    connector.class: PostgresConnector\n", "", 1)
	const operator = "apiVersion: debezium.io/v1alpha1\nkind: DebeziumServer\nmetadata: {name: x}\nspec:\n  image: x\n  sink:\n    type: kafka\n    config:\n      producer.bootstrap.servers: k:9092\n" +
		"      producer.key.serializer: " + serializerString + "\n      producer.value.serializer: " + serializerString + "\n  source:\n    class: PostgresConnector\n    config:\n" +
		"      topic.prefix: app\n      database: {hostname: db, port: 5432, user: u, dbname: shop}\n      plugin.name: pgoutput\n      table.include.list: public.outbox\n" +
		"  transforms:\n  - {type: EventRouter, predicate: p}\n  predicates:\n    p: {type: " + predicateClass + ", config: {pattern: app.public.outbox}}\n"
	configMap := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n      " + yamlServer + compose.String()[6:]
	const put = "#!/bin/sh\nif ok; then { echo x; }; fi\ncurl -X PUT http://connect:8083/connectors/orders/config -d "
	shell := strings.Replace(object, `"db"`, `"$DB_HOST"`, 1)
	equals := strings.ReplaceAll(config, ": ", "=")
	var serverKeys strings.Builder
	for line := range strings.Lines(equals) {
		if !strings.Contains(line, ".converter") {
			serverKeys.WriteString(strings.Replace("debezium.source."+line, "source.transforms", "transforms", 1))
		}
	}
	for line := range strings.Lines(server) {
		name, value, _ := strings.Cut(line, "=")
		serverKeys.WriteString(strings.ReplaceAll(strings.ToLower(name), "_", ".") + "=" + value)
	}
	openShift := "kind: Template\napiVersion: template.openshift.io/v1\nobjects:\n- " + strings.ReplaceAll(strings.TrimSpace(
		strings.NewReplacer(": app\n", ": ${prefix}\n", ": db\n", ": ${DB_HOST}\n", "5432", "${{PORT}}").Replace(strimzi)), "\n", "\n  ") +
		"\nparameters:\n- {name: prefix, value: app}\n- {name: DB_HOST}\n- {name: PORT, value: \"5432\"}\n"
	settings := strings.ReplaceAll(strings.ReplaceAll(strings.TrimSuffix(sql.String()[2:], "\n"), "'", `"`), "\n, ", "\n    ")
	for name, file := range map[string]struct{ name, text string }{
		"script":                      {"register.sh", put + "'" + strings.Replace(object, `"db"`, `"'"$DB_HOST"'"`, 1) + "'\n"},
		"script, double quotes":       {"register.sh", put + `"` + strings.ReplaceAll(shell, `"`, `\"`) + "\"\n"},
		"here-document":               {"-", put + "@- <<EOF\n" + strings.Replace(shell, "$DB_HOST", "${DB_HOST:-x}", 1) + "\nEOF\n"},
		"here-document, quoted":       {"register.sh", put + "@- <<'EOF'\n" + object + "\nEOF\n"},
		"page":                        {"README.md", "# Outbox\n\nPut `{\"x\": 1}` there:\n\n```\nPUT /connectors/orders/config\n" + object + "\n```\n"},
		"command of a service":        {"compose.yaml", "services:\n  init:\n    image: curl\n    command:\n      - sh\n      - -c\n      - |\n        curl connect:8083/connectors -d '" + object + "'\n  connect:\n    environment:\n      CONNECT_BOOTSTRAP_SERVERS: ${KAFKA:-k:9092}\n"},
		"Terraform":                   {"main.tf", "# one\nresource \"kafka-connect_connector\" \"orders\" {\n  name = \"orders\"\n  config = {\n    " + settings + "\n  }\n  config_sensitive = {\n    \"database.password\" = var.password\n  }\n}\n"},
		"Debezium's operator":         {"server.yaml", operator},
		"Conduktor":                   {"c.yaml", "apiVersion: kafka/v2\nkind: Connector\nmetadata: {name: orders, cluster: c}\nspec:\n  config:\n" + indented("    ")},
		"map":                         {"c.json", object},
		"REST body":                   {"c.json", `{"name": "orders", "config": ` + object + `}`},
		"answer of GET":               {"-", `{"name": "orders", "config": ` + object + `, "tasks": [{"connector": "orders", "task": 0}], "type": "source"}`},
		"expand=info":                 {"c.json", `{"orders": {"info": {"name": "orders", "config": ` + object + `}, "status": {"name": "orders"}}}`},
		"list":                        {"c.json", `[{"name": "orders", "config": ` + object + `}]`},
		"beside another one":          {"c.json", `[{"name": "sink", "config": {"connector.class": "x.Sink"}}, {"name": "orders", "config": ` + object + `}]`},
		"properties":                  {"c.properties", strings.ReplaceAll(config, ": ", "=")},
		"properties, other extension": {"connect.conf", equals + group + "=x.${routedByValue}\n"},
		"properties of Debezium Server, no extension": {"/dev/stdin", serverKeys.String() + "debezium." + group + "=x.$${routedByValue}\n"},
		"YAML, no extension":                          {"/dev/stdin", "# one\n\n" + config + group + ": x.${routedByValue}\n"},
		"values of a chart, no extension":             {"/dev/stdin", "connectors:\n  orders:\n" + indented("    ") + "    " + group + ": x.${routedByValue}\n"},
		"page with a head":                            {"README.md", "---\ntitle: Outbox\n---\n# Outbox\n\n```\n" + object + "\n```\n"},
		"Template of OpenShift":                       {"template.yaml", openShift},
		"ksqlDB, with a group":                        {"c.sql", "/* one */\ncreate source connector orders with (\n" + strings.Replace(sql.String()[2:], "'", "'_comment' = '{\"a\": 1}', '", 1) + ", '" + group + "' = 'x.${routedByValue}');\n"},
		"KafkaConnector":                              {"c.yaml", strimzi},
		"rendered by Helm":                            {"all.yaml", "---\n# Source: chart/templates/a.yaml\napiVersion: v1\nkind: Service\nmetadata: {name: x}\nspec: {ports: []}\n---\n---\n" + strimzi},
		"List of kubectl":                             {"-", "apiVersion: v1\nkind: List\nitems:\n- " + strings.ReplaceAll(strings.TrimSpace(strimzi), "\n", "\n  ")},
		"ConfigMap":                                   {"c.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\ndata:\n  register.sh: echo connector.class\n  orders.json: |\n    " + object + "\n"},
		"ksqlDB":                                      {"c.sql", "-- one\nCREATE TABLE x;\ncreate source connector if not exists `orders` with (\n" + sql.String()[2:] + ");\n"},
		"environment":                                 {"x.env", "# one\nTZ=UTC\n" + server + environment.String()},
		"Docker Compose":                              {"docker-compose.yml", "services:\n  debezium:\n    image: x\n    environment:\n      " + yamlServer + compose.String()[6:]},
		"container of a pod":                          {"d.yaml", "apiVersion: apps/v1\nkind: Deployment\nspec:\n  template:\n    spec:\n      containers:\n      - env:\n" + pod.String() + podOf(server)},
		"values of a chart":                           {"values.yaml", "image: {tag: x}\nconnectors:\n  enabled: yes\n  list:\n  - name: orders\n    config:\n" + indented("      ")},
		"KafkaConnectors of a chart":                  {"values.yaml", "connectors:\n  orders:\n    class: PostgresConnector\n    config:\n" + strings.Replace(indented("      "), "      connector.class: PostgresConnector\n", "", 1)},
		"Ansible":                                     {"play.yml", "- hosts: connect\n  tasks:\n  - uri:\n      url: http://connect:8083/connectors/orders/config\n      body:\n" + indented("        ")},
		"CloudFormation":                              {"stack.yaml", "Resources:\n  Outbox:\n    Type: AWS::KafkaConnect::Connector\n    Properties:\n      ConnectorConfiguration:\n" + strings.Replace(indented("        "), ": db\n", ": !Ref DB\n", 1)},
		"MSK Connect":                                 {"msk.json", `{"connectorName": "orders", "capacity": {"workers": 1}, "connectorConfiguration": ` + object + `}`},
		"MSK Connect in Terraform":                    {"msk.tf", "resource \"aws_mskconnect_connector\" \"orders\" {\n  connector_configuration = {\n    " + settings + "\n  }\n}\n"},
		"Terraform's locals":                          {"msk.tf", "locals {\n  n = 1\n  all = {\n    " + settings + "\n  }\n}\nresource \"aws_mskconnect_connector\" \"orders\" {\n  connector_configuration = local.all\n}\n"},
		"Terraform's locals below":                    {"main.tf", "resource \"x\" \"orders\" {\n  config = local.config\n}\nlocals {\n  sink = {\n    config = {}\n  }\n  config = {\n    " + settings + "\n  }\n}\n"},
		"Terraform's jsonencode":                      {"main.tf", "resource \"x\" \"orders\" {\n  config = jsonencode({\n    " + settings + "\n  })\n}\n"},
		"module of Terraform":                         {"main.tf", "resource \"x\" \"y\" {\n}\nlocals {\n  n = 1\n}\nmodule \"orders\" {\n  connector_configuration = {\n    " + settings + "\n  }\n}\n"},
		"module of Terraform alone":                   {"main.tf", "module \"orders\" {\n  config = {\n    " + settings + "\n  }\n}\n"},
		"Terraform's merge": {"msk.tf", "locals {\n  all = { \"topic.prefix\" = \"app\" } // one\n}\nresource \"x\" \"y\" {\n  vpc_config = var.x\n}\nresource \"aws_mskconnect_connector\" \"orders\" {\n  connector_configuration = merge(\n    local.all, {\n    " +
			strings.Replace(settings, "\"public.outbox\"", "join(\",\", [\n      \"public.outbox\", # one\n      \"audit.outbox\",\n    ])", 1) + "\n  })\n}\n"},
		"worker's file in Terraform": {"msk.tf", "resource \"aws_mskconnect_worker_configuration\" \"w\" {\n  properties_file_content = <<-END\n    bootstrap.servers=k:9092\n    END\n}\nresource \"aws_mskconnect_connector\" \"orders\" {\n  connector_configuration = {\n    " + settings + "\n  }\n}\n"},
		"ConfigMap for a container":  {"d.yaml", "apiVersion: apps/v1\nkind: Deployment\nspec: {containers: [{envFrom: [{configMapRef: {name: c}}, {secretRef: {name: s}}]}]}\n---\n" + configMap + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: s}\ndata: {DEBEZIUM_SOURCE_DATABASE_PASSWORD: cA==}\n"},
		"ConfigMap of variables":     {"c.yaml", configMap},
		"here-document for kubectl":  {"apply.sh", "#!/bin/sh\nset -e\noc apply -f - <<'END'\n" + strimzi + "END\nexport A=b\n"},
		"the same with variables":    {"apply.sh", "psql <<SQL\nselect 1\nSQL\nkubectl apply -f - <<END\n" + strings.Replace(strimzi, ": db\n", ": $DB_HOST\n", 1) + "END\n"},
		"variables beside one":       {"run.sh", "#!/bin/sh\nkubectl apply -f - <<END\napiVersion: v1\nkind: Namespace\nmetadata: {name: x}\nEND\n" + server + environment.String()},
		"PowerShell":                 {"register.ps1", "$body = @{\n  name = $name\n  config = @{ # one\n" + hashtable + "  }\n} | ConvertTo-Json\n"},
		"worker's KafkaConnect":      {"all.yaml", "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaConnect\nmetadata: {name: c}\nspec:\n  bootstrapServers: k:9092\n  config: {group.id: g}\n---\n" + strimzi},
	} {
		spec, _, err := Read(Options{Config: file.name, ConfigData: []byte(file.text), Environ: []string{"DB_HOST=db", "TF_VAR_password=p", "REF_DB=db"}})
		if err != nil {
			t.Errorf("%s: %s", name, texts(err))
			continue
		}
		if spec.Strimzi != strings.Contains(file.text, "kind: KafkaConnector\n") {
			t.Errorf("%s: Strimzi %t", name, spec.Strimzi)
		}
		if spec.Router.TopicPrefix != "app" || spec.Database.Hostname != "db" || spec.Database.Port != 5432 || spec.TableInclude[0] != "public.outbox" {
			t.Errorf("%s: got %+v", name, spec)
		}
		if (strings.Contains(name, "worker") || strings.Contains(name, "service")) && spec.Kafka.Brokers[0] != "k:9092" {
			t.Errorf("%s: got brokers %v", name, spec.Kafka.Brokers)
		}
	}
	two := strings.ReplaceAll(strimzi, "orders", "first") + "---\n" + strimzi
	if _, _, err := Read(Options{Config: "c.yaml", ConfigData: []byte(two)}); err == nil || !strings.Contains(texts(err), `2 connectors with an outbox router: "first", "orders"`) {
		t.Errorf("two connectors: got %v", err)
	}
}

// TestSettingsElsewhere: walpost does not know what a connector does whose settings are in part in another file.
func TestSettingsElsewhere(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]string{
		"merge(local.all, {\nSETTINGS\n})":                                            `the settings of "local.all" are not in this file`,
		"merge({\nSETTINGS\n}, var.more)":                                             `the settings of "var.more" are not in this file`,
		"{\nSETTINGS\n}\nconfig_sensitive = local.secrets":                            `the settings of "local.secrets" are not in this file`,
		"merge({\nSETTINGS\n}, ])":                                                    "c.tf:4: expected a key and a value",
		"merge({\nSETTINGS\n}, var.x ? { \"database.password\" = \"hunter2\" } : {})": "c.tf:4: these settings are not in this file",
	} {
		text := "resource \"x\" \"orders\" {\nconfig = " + strings.Replace(config, "SETTINGS", `"connector.class" = "PostgresConnector"`, 1) + "\n}\n"
		if _, _, err := Read(Options{Config: "c.tf", ConfigData: []byte(text)}); !strings.Contains(texts(err), want) {
			t.Errorf("%s: got %s", config, texts(err))
		}
	}
}

// A template of Terraform has $${ where Kafka Connect is to see ${. Its own variables are read from the
// environment, and so are secrets whose names it makes.
func TestTemplateOfTerraform(t *testing.T) {
	t.Parallel()
	keys := map[string]string{
		"database.hostname": "${db_host}", "database.password": "$${secretsmanager:${urlencode(arn)}:password}", "transforms.outbox.route.topic.replacement": "x.$${routedByValue}",
	}
	spec, _, err := readMap(t, keys, func(o *Options) {
		o.Environ = []string{"db_host=other", "SECRETSMANAGER_URLENCODE_ARN_PASSWORD=p"}
	})
	if err != nil {
		t.Fatal(texts(err))
	}
	if spec.Database.Hostname != "other" || spec.Database.Password != "p" || spec.Router.TopicReplace != "x.${routedByValue}" {
		t.Errorf("got %+v, %q", spec.Database, spec.Router.TopicReplace)
	}
	for expression, want := range map[string]string{
		`"$${secretsmanager:${aws_secretsmanager_secret.db.name}:username}"`: "${secretsmanager:aws_secretsmanager_secret.db.name:username}",
		`join(",\t", ["public\\.users\\.ssn", "a"])`:                         "public\\.users\\.ssn,\ta",
	} {
		if got := terraformValue(expression); got != want {
			t.Errorf("%s: got %q, want %q", expression, got, want)
		}
	}
}

// Docker Compose replaces variables in a command and in the content of a file, and has $$ for a dollar. A
// script has defaults.
func TestVariablesInText(t *testing.T) {
	t.Parallel()
	const object = `{"connector.class": "PostgresConnector", "topic.prefix": "app", "database.hostname": "HOST", "database.user": "u", "slot.name": "SLOT_x",
      "database.dbname": "shop", "plugin.name": "pgoutput", "table.include.list": "public.outbox", "key.converter": "StringConverter", "value.converter": "StringConverter",
      "transforms": "o", "transforms.o.type": "EventRouter", "transforms.o.route.topic.replacement": "x.DOLLAR{routedByValue}"}`
	const services = "services:\n  init:\n    image: curl\n"
	for name, test := range map[string]struct{ file, before, after, host, slot, dollar string }{
		"content of a file":      {"compose.yaml", services + "configs:\n  c:\n    content: |\n      ", "\n", "${HOST:-db}", "${SLOT:?not set}", "$$"},
		"command":                {"compose.yaml", services + "    command: |\n      curl connect:8083/connectors -d '", "'\n", "${HOST-db}", "${SLOT}", "$$"},
		"command with variables": {"compose.yaml", services + "    command: |\n      curl connect:8083/connectors -d @- <<END\n      ", "\n      END\n", "$${HOST:-db}", "${SLOT}", `\$$`},
		"command, spliced":       {"compose.yaml", services + "    command: |\n      curl connect:8083/connectors -d '", "'\n", `'"${HOST:-db}"'`, `'"${SLOT}"'`, "$$"},
		"the same, no quotes":    {"compose.yaml", services + "    command: |\n      curl connect:8083/connectors -d '", "'\n", "'${HOST:-db}'", "'$SLOT'", "$$"},
		"script":                 {"register.sh", "curl connect:8083/connectors -d '{\"name\": \"orders\", \"config\": ", "}'\n", `'"${HOST:-db}"'`, "'$SLOT'", "$"},
		"template":               {"c.json", "", "", "${HOST:-db}", "${SLOT}", "$"},
		"default of a variable":  {"compose.yaml", services + "    command: |\n      curl connect:8083/connectors -d '", "'\n", "db", "${SLOT:-${NAME:-x}}", "$$"},
		"the same in a script":   {"register.sh", "curl connect:8083/connectors -d @- <<END\n", "\nEND\n", "db", "${SLOT:-${NAME}}", `\$`},
		"the same in a template": {"c.json", "", "", "db", "${SLOT:-$NAME}", "$"},
	} {
		text := test.before + strings.NewReplacer("HOST", test.host, "SLOT", test.slot, "DOLLAR", test.dollar).Replace(object) + test.after
		spec, report, err := Read(Options{Config: test.file, ConfigData: []byte(text), Environ: []string{"SLOT=s"}})
		if err != nil {
			t.Errorf("%s: %s", name, texts(err))
			continue
		}
		if spec.Database.Hostname != "db" || spec.SlotName != "s_x" || spec.Router.TopicReplace != "x.${routedByValue}" {
			t.Errorf("%s: got %s, %s, %s", name, spec.Database.Hostname, spec.SlotName, spec.Router.TopicReplace)
		}
		if e := entry(t, report, "transforms.o.route.topic.replacement"); e.Severity != SeveritySame {
			t.Errorf("%s: got %+v", name, e)
		}
		if _, _, err := Read(Options{Config: test.file, ConfigData: []byte(text)}); err == nil || !strings.Contains(texts(err), "set SLOT where walpost runs") {
			t.Errorf("%s: got %v, want the variable that is not set", name, err)
		}
	}
}

// TestTemplateParameters: the environment replaces the defaults of an OpenShift Template, also where a transform
// has names of its own.
func TestTemplateParameters(t *testing.T) {
	t.Parallel()
	const text = `{"apiVersion": "template.openshift.io/v1", "kind": "Template", "parameters": [{"name": "prefix", "value": "app"}, {"name": "host"}, {"name": "end", "value": ""}],
		"objects": [{"apiVersion": "kafka.strimzi.io/v1beta2", "kind": "KafkaConnector", "metadata": {"name": "${prefix}"}, "spec": {"class": "PostgresConnector", "config": {
		"topic.prefix": "${prefix}", "database.hostname": "${host}", "database.user": "u", "database.dbname": "shop", "plugin.name": "pgoutput", "table.include.list": "public.outbox",
		"key.converter": "StringConverter", "value.converter": "StringConverter", "transforms": "o", "transforms.o.type": "EventRouter",
		"transforms.o.route.topic.replacement": "${prefix}.${routedByValue}${end}"}}}]}`
	for _, want := range []string{"app", "other"} {
		opt := Options{Config: "template.json", ConfigData: []byte(text), Environ: []string{"host=db"}}
		if want != "app" {
			opt.Environ = append(opt.Environ, "prefix="+want)
		}
		spec, _, err := Read(opt)
		if err != nil {
			t.Fatal(texts(err))
		}
		if spec.Router.TopicPrefix != want || spec.Database.Hostname != "db" || spec.Router.TopicReplace != want+".${routedByValue}" {
			t.Errorf("%s: got %+v", want, spec.Router)
		}
	}
	if _, _, err := Read(Options{Config: "template.json", ConfigData: []byte(text)}); err == nil || !strings.Contains(texts(err), "set host where walpost runs") {
		t.Errorf("got %v, want the parameter without a default", err)
	}
}

// podOf writes variables as a container has them.
func podOf(variables string) string {
	var b strings.Builder
	for line := range strings.Lines(variables) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		b.WriteString("        - name: " + name + "\n          value: \"" + value + "\"\n")
	}
	return b.String()
}

// What a shell or a template fills in before Connect sees the file is read from the
// environment, and is no fault for those who only look.
func TestBlanks(t *testing.T) {
	t.Parallel()
	const replacement = "transforms.outbox.route.topic.replacement"
	keys := map[string]string{
		"_comment": "fill in ${NOBODY}", "database.port": "${DB_PORT}", "database.user": "$DB_USER", "slot.name": "${SERVICE}_outbox", "database.password": "a$b${c",
		replacement: "${SERVICE}.${GROUP}", "transforms.outbox.route.topic.regex": "(?<GROUP>.*)",
	}
	set := func(o *Options) { o.Environ = []string{"DB_PORT=5433", "DB_USER=u", "SERVICE=shop", "GROUP=x"} }
	spec, _, err := readMap(t, keys, set)
	if err != nil {
		t.Fatal(texts(err))
	}
	if spec.Database.Port != 5433 || spec.Database.User != "u" || spec.SlotName != "shop_outbox" || spec.Router.TopicReplace != "shop.${GROUP}" || spec.Database.Password != "a$b${c" {
		t.Errorf("got %+v", spec)
	}
	for key, value := range beside("TimestampRouter", "topic.format", "${topic}.${timestamp}") {
		keys[key] = value
	}
	if spec, _, err = readMap(t, keys, set); err != nil || spec.Router.After[0].Options["topic.format"] != "${topic}.${timestamp}" {
		t.Errorf("got %+v, %v", spec, err)
	}
	keys["database.dbname"], keys["database.user"], keys["database.hostname"] = "{{ .Values.db.name }}", "$(DB_USER)", "$(cat /etc/db_host)"
	_, report, err := readMap(t, keys, func(o *Options) { o.Lenient = true })
	if err != nil {
		t.Fatal(texts(err))
	}
	for key, hint := range map[string]string{
		"database.port": "set DB_PORT where walpost runs", replacement: "set SERVICE", "database.dbname": "the rendered file, or the connector's URL",
		"database.user": "set DB_USER", "database.hostname": "the connector's URL",
	} {
		if e := entry(t, report, key); e.Severity != SeverityNote || !strings.Contains(e.Hint.String(), hint) {
			t.Errorf("%s: got %+v, want %q", key, e, hint)
		}
	}
	if e := entry(t, report, "database.dbname"); strings.Contains(e.Does, "read when walpost runs") {
		t.Errorf("got %+v", e)
	}
	if _, _, err = readMap(t, keys, set); err == nil || !strings.Contains(texts(err), "{{ .Values.db.name }} is an unrendered template") {
		t.Errorf("got %v", err)
	}
}

// One comment after a value has one explanation.
func TestRemarks(t *testing.T) {
	t.Parallel()
	_, report, _ := readMap(t, map[string]string{"connector.class": base["connector.class"] + "  # of Debezium", "database.port": "5432 # usual", "database.password": "a # b"})
	for _, key := range []string{"connector.class", "database.port"} {
		if e := entry(t, report, key); e.Severity != SeverityRefused || !strings.Contains(e.Hint.String(), "line of its own") {
			t.Errorf("%s: got %+v", key, e)
		}
	}
	if e := entry(t, report, "database.password"); e.Severity != SeveritySame {
		t.Errorf("a password is read as %+v", e)
	}
}

// Kubernetes and others read YAML 1.1.
func TestPlainYAML(t *testing.T) {
	t.Parallel()
	all, err := readYAML("c.yaml", []byte("a: yes\nb: Off\nc: 10_000\nd: 0x10\ne: 'yes'\nf: \"10_000\"\ng: no_data\nh: 1.0\n"))
	must.OK(t, err)
	var got []string
	for _, m := range all[0].keys {
		got = append(got, m.value.text)
	}
	if text := strings.Join(got, " "); text != "true false 10000 16 yes 10_000 no_data 1.0" {
		t.Errorf("got %s", text)
	}
}

func TestStatementFaults(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"create source connector x (a = 1)":                     "c.sql:1: not a statement that creates a connector",
		"create source connector x with (\n'a' 'b')":            "c.sql:2: expected 'key' = 'value'",
		"create source connector x with ('a' = 'it''s', b = 1)": "",
		"create source connector x with ('a' = 'open":           "c.sql:1: expected 'key' = 'value'",
	} {
		pairs, err := readPairs("c.sql", []byte(text))
		if got := texts(err); want == "" && (err != nil || pairs[1].value != "it's" || pairs[2].value != "1") || !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %v, %q", text, pairs, got)
		}
	}
}

// The images of a Connect worker take its settings from the environment.
func TestWorkerOfVariables(t *testing.T) {
	t.Parallel()
	config := `{"connector.class": "PostgresConnector", "topic.prefix": "app", "database.hostname": "db", "database.user": "u",
		"database.dbname": "shop", "plugin.name": "pgoutput", "table.include.list": "public.outbox", "transforms": "o", "transforms.o.type": "EventRouter"}`
	for name, test := range map[string]struct{ file, text, value string }{
		"Confluent's":        {"worker.env", "CONNECT_BOOTSTRAP_SERVERS=k:9092\nCONNECT_KEY_CONVERTER=" + classString + "\nCONNECT_VALUE_CONVERTER=" + classString + "\nCONNECT_PLUGIN_PATH=/x\n", classString},
		"Debezium's":         {"worker.env", "BOOTSTRAP_SERVERS=k:9092\nGROUP_ID=1\nCONNECT_VALUE_CONVERTER_SCHEMAS_ENABLE=false\n", classJSON},
		"of Docker Compose":  {"compose.yml", "services:\n  c:\n    environment:\n      - BOOTSTRAP_SERVERS=${KAFKA}\n      - VALUE_CONVERTER=" + classString + "\n", classString},
		"with a default":     {"compose.yml", "services:\n  c:\n    environment:\n      BOOTSTRAP_SERVERS: ${BROKERS:-k:9092}\n", classJSON},
		"of a pod's Secrets": {"d.yaml", "apiVersion: apps/v1\nkind: Deployment\nspec:\n  containers:\n  - env:\n    - name: BOOTSTRAP_SERVERS\n      value: k:9092\n    - {name: CONNECT_SASL_JAAS_CONFIG, valueFrom: {secretKeyRef: {name: s, key: k}}}\n", classJSON},
	} {
		spec, _, err := Read(Options{
			Config: "c.json", ConfigData: []byte(config), Worker: test.file, WorkerData: []byte(test.text),
			Environ: []string{"KAFKA=k:9092", "CONNECT_SASL_JAAS_CONFIG="},
		})
		if err != nil {
			t.Errorf("%s: %s", name, texts(err))
			continue
		}
		if spec.Value.Class != test.value || len(spec.Kafka.Brokers) != 1 || spec.Kafka.Brokers[0] != "k:9092" {
			t.Errorf("%s: got brokers %v and %s", name, spec.Kafka.Brokers, spec.Value.Class)
		}
	}
}

// TestSecurityOfKafkaConnect: what has to be set by hand is shown, and not only with all settings.
func TestSecurityOfKafkaConnect(t *testing.T) {
	t.Parallel()
	for kind, hint := range map[string]string{"scram-sha-512": "--kafka-sasl-mechanism", "tls": "--kafka-tls-cert-file"} {
		worker := "kind: KafkaConnect\napiVersion: kafka.strimzi.io/v1beta2\nspec: {bootstrapServers: 'k:9093', tls: {trustedCertificates: []}, authentication: {type: " + kind + "}}\n"
		_, report, err := readMap(t, nil, func(o *Options) { o.Worker, o.WorkerData = "w.yaml", []byte(worker) })
		if err != nil {
			t.Fatal(texts(err))
		}
		for key, want := range map[string]string{"spec.tls": "--kafka-tls and --kafka-tls-ca-file", "spec.authentication": hint} {
			if e := entry(t, report, key); !e.NeedsAttention() || !strings.Contains(e.Hint.String(), want) {
				t.Errorf("%s: got %+v, want %s", kind, e, want)
			}
		}
	}
}
