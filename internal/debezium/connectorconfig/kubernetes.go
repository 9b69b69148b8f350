package connectorconfig

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// resource looks at a resource of Kubernetes, as kubectl or helm template prints
// it. What has nothing to do with Connect is skipped.
func (f *finder) resource(n *node) {
	switch kind := n.scalar("kind"); kind {
	case "List", "Template": // a Template is OpenShift's
		for _, p := range n.get("parameters").items() {
			f.parameters[p.scalar("name")] = p.get("value")
		}
		for _, item := range n.resources() {
			f.resource(item)
		}
	case "KafkaConnector": // of Strimzi
		f.operated(n, n.get("spec", "config"), "tasksMax")
	case "KafkaConnect":
		f.connect(n.get("spec").orEmpty())
	case "Connector": // of Confluent for Kubernetes, which calls the map configs, or of Conduktor
		f.operated(n, cmp.Or(n.get("spec", "configs"), n.get("spec", "config")), "taskMax")
	case "DebeziumServer":
		f.debeziumServer(n.get("spec").orEmpty())
	case "ConfigMap", "Secret":
		for _, part := range []string{"data", "stringData"} {
			for _, m := range n.get(part).members() {
				f.embedded(m)
			}
		}
	default:
		if !f.inside(n.get("spec").orEmpty(), n.scalar("metadata", "name")) {
			f.variables(n.get("spec").orEmpty(), false)
		}
	}
}

// resources are those of a List or a Template.
func (n *node) resources() []*node {
	return slices.Concat(n.get("items").items(), n.get("objects").items())
}

// parameter is how a Template names one. In two braces its value is no text.
var parameter = regexp.MustCompile(`\$\{\{(\w+)\}\}|\$\{(\w+)\}`)

// substitute puts the defaults of a Template's parameters into the settings. Without a default, or where the
// environment has the parameter, it is read from there.
func (c *content) substitute(env map[string]string) {
	for _, pairs := range [][]pair{c.connector, c.worker} {
		server := isServer(pairs)
		for i := range pairs {
			pairs[i].value = parameter.ReplaceAllStringFunc(pairs[i].value, func(text string) string {
				name := strings.Trim(text, "${}")
				otherwise, known := c.parameters[name]
				_, set := env[name]
				switch {
				case !known:
					return text
				case set, otherwise == nil:
					return variableIn(name, "", server)
				}
				return otherwise.text
			})
		}
	}
}

func (n *node) items() []*node {
	if n == nil {
		return nil
	}
	return n.list
}

func (n *node) members() []member {
	if n == nil {
		return nil
	}
	return n.keys
}

func (n *node) orEmpty() *node {
	if n == nil {
		return &node{kind: objectNode}
	}
	return n
}

// operated is a connector whose operator puts members of spec into its
// configuration. tasks is the member that gives tasks.max.
func (f *finder) operated(n, config *node, tasks string) {
	names := map[string]string{"class": "connector.class", tasks: "tasks.max"}
	name := cmp.Or(n.scalar("spec", "name"), n.scalar("metadata", "name"))
	pairs := []pair{{key: "name", value: name, line: n.get("metadata").orEmpty().line, strimzi: n.scalar("kind") == "KafkaConnector"}}
	for _, m := range n.get("spec").members() {
		key := names[m.key]
		switch {
		case m.value == config, m.key == "name":
		case key != "" && m.value.kind == scalarNode:
			pairs = append(pairs, pair{key: key, value: m.value.text, line: m.line})
		default:
			pairs = append(pairs, pair{key: "spec." + m.key, value: m.value.text, line: m.line, aside: "applies only to the operator that runs the connector"})
		}
	}
	f.add(name, append(pairs, f.settings(config.orEmpty())...))
}

// debeziumServer reads a resource of Debezium's operator, which writes the file of a
// Debezium Server from it.
func (f *finder) debeziumServer(spec *node) {
	var pairs []pair
	add := func(key string, n *node) {
		if n != nil && n.kind == scalarNode {
			pairs = append(pairs, pair{key: key, value: n.text, line: n.line})
		}
	}
	config := func(prefix string, n *node) { pairs = n.get("config").orEmpty().flatten(prefix, pairs) }
	one := func(prefix string, n *node) {
		add(prefix+"type", n.get("type"))
		add(prefix+"predicate", n.get("predicate"))
		add(prefix+"negate", n.get("negate"))
		config(prefix, n)
	}
	for _, m := range spec.members() {
		switch m.key {
		case "source":
			add(serverSource+"connector.class", m.value.get("class"))
			config(serverSource, m.value)
		case "sink":
			add("debezium.sink.type", m.value.get("type"))
			config("debezium.sink."+m.value.scalar("type")+".", m.value)
		case "format":
			for _, kind := range []string{"key", "value", "header"} {
				add(serverFormat+kind, m.value.get(kind, "type"))
				config(serverFormat+kind+".", m.value.get(kind))
			}
		case "transforms":
			var names []string
			for i, t := range m.value.items() {
				name := fmt.Sprint("t", i)
				names = append(names, name)
				one("debezium.transforms."+name+".", t)
			}
			pairs = append(pairs, pair{key: "debezium.transforms", value: strings.Join(names, ","), line: m.line})
		case "predicates":
			var names []string
			for _, p := range m.value.members() {
				names = append(names, p.key)
				one("debezium.predicates."+p.key+".", p.value)
			}
			pairs = append(pairs, pair{key: "debezium.predicates", value: strings.Join(names, ","), line: m.line})
		case "quarkus":
			config("quarkus.", m.value)
		default:
			pairs = append(pairs, pair{key: "spec." + m.key, value: m.value.text, line: m.line, aside: "applies only to the operator that runs Debezium Server"})
		}
	}
	f.add("", pairs)
}

// strimziDefaults are the worker's settings that Strimzi's operator supplies.
var strimziDefaults = []pair{
	{key: "key.converter", value: classJSON, isDefault: true},
	{key: "value.converter", value: classJSON, isDefault: true},
	{key: "offset.storage.topic", value: "connect-cluster-offsets", isDefault: true},
}

// connect reads Strimzi's KafkaConnect, the worker.
func (f *finder) connect(spec *node) {
	errsBefore := len(f.errs)
	for _, m := range spec.members() {
		switch m.key {
		case "bootstrapServers":
			f.worker = append(f.worker, pair{key: "bootstrap.servers", value: m.value.text, line: m.line})
		case "config":
			f.worker = append(f.worker, f.settings(m.value)...)
		case "tls":
			f.worker = append(f.worker, pair{
				key: "spec.tls", value: "…", line: m.line,
				aside: "the brokers use TLS with a certificate from a Secret", hint: "mount it, and set --kafka-tls and --kafka-tls-ca-file",
			})
		case "authentication":
			if f.tokenLogin(spec, m) {
				continue
			}
			p := pair{
				key: "spec.authentication", value: m.value.scalar("type"), line: m.line,
				aside: "the brokers require a SASL login whose password is in a Secret",
				hint:  "set WALPOST_KAFKA_SASL_PASSWORD from it, with --kafka-sasl-mechanism and --kafka-sasl-username",
			}
			if p.value == "tls" {
				p.aside, p.hint = "the brokers require a client certificate, which is in a Secret", "mount it, and set --kafka-tls-cert-file and --kafka-tls-key-file"
			}
			f.worker = append(f.worker, p)
		}
	}
	if topic := spec.scalar("offsetStorageTopic"); topic != "" { // it overrides the key in config
		f.worker = append(f.worker, pair{key: "offset.storage.topic", value: topic, line: spec.get("offsetStorageTopic").line})
	}
	f.worker = append(f.worker, strimziDefaults...)
	f.badWorker = f.badWorker || len(f.errs) > errsBefore
}

// embedded reads a file inside a ConfigMap, if it holds a connector.
func (f *finder) embedded(m member) {
	if m.value.kind != scalarNode || !strings.Contains(m.value.text, "connector.class") && !strings.Contains(m.value.text, "connector:") {
		return
	}
	// kubectl copies a file into a ConfigMap with its byte order mark.
	inner, err := readContent(m.key, []byte(strings.TrimPrefix(m.value.text, "\ufeff")))
	if err != nil {
		return // a script that has the word in it
	}
	for i := range inner.connector {
		if inner.connector[i].line > 0 {
			inner.connector[i].line += m.value.line
		}
	}
	f.add(m.key, inner.connector)
}
