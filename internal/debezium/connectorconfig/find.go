package connectorconfig

import (
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// finder collects connectors from documents.
type finder struct {
	name       string
	connectors []candidate
	worker     []pair
	errs       Errors
	badWorker  bool // one of errs concerns the worker
	maps       variableMaps
	parameters map[string]*node
}

func newFinder(name string) *finder {
	return &finder{name: name, maps: variableMaps{}, parameters: map[string]*node{}}
}

// choose finds the connector of a JSON or YAML file.
func choose(name string, documents []*node) (content, error) {
	return search(name, documents).content()
}

// search collects all that is in the documents of a file.
func search(name string, documents []*node) *finder {
	f := newFinder(name)
	for _, n := range documents {
		f.maps.collect(n)
	}
	for _, n := range documents {
		f.document(n, len(documents) == 1)
	}
	if len(f.connectors)+len(f.worker) == 0 { // the pod that reads them is elsewhere
		for _, name := range slices.Sorted(maps.Keys(f.maps)) {
			f.take(&environment{}, f.maps[name])
		}
	}
	return f
}

// content is what was found, with the connector that is meant.
func (f *finder) content() (content, error) {
	if f.badWorker {
		return content{}, f.errs
	}
	if len(f.errs) > 0 {
		return content{worker: f.worker, parameters: f.parameters}, f.errs
	}
	if len(f.connectors) == 0 && len(f.worker) > 0 {
		return content{worker: f.worker, parameters: f.parameters}, nil
	}
	pairs, err := one(f.name, f.connectors)
	return content{connector: pairs, worker: f.worker, parameters: f.parameters}, err
}

func (f *finder) fail(line int, what, hint string) {
	f.errs = append(f.errs, &Error{Text: place(f.name, pair{line: line}) + ": " + what, Fix: problem.Plain(hint)})
}

// document finds the connectors in a document. If it is the only document of its
// file, it counts as a connector, whatever it lacks.
func (f *finder) document(n *node, only bool) {
	switch {
	case n.kind == listNode && len(n.list) > 0 && n.list[0].kind == objectNode:
		for _, item := range n.list {
			f.document(item, len(n.list) == 1)
		}
	case n.kind != objectNode:
		f.fail(0, "expected an object, found "+n.what(), jsonHint)
	case n.scalar("apiVersion") != "" && n.scalar("kind") != "":
		f.resource(n)
	case n.get("services") != nil: // Docker Compose, which has $$ for a dollar
		f.variables(n, true)
	case n.get("config") != nil && n.get("config").kind == objectNode:
		f.body(n)
	case n.get("connector.class") != nil:
		f.add("", f.settings(n))
	case slices.ContainsFunc(n.keys, func(m member) bool { return m.value.get("info", "config") != nil }):
		for _, m := range n.keys { // GET /connectors?expand=info
			f.document(m.value.get("info"), len(n.keys) == 1)
		}
	case n.get("debezium") != nil:
		f.add("", n.flatten("", nil)) // application.yaml of Debezium Server
	case slices.ContainsFunc(n.keys, func(m member) bool { return isServerKey(m.key) }):
		f.add("", n.flatten("", nil))
	case f.inside(n, ""):
	case only:
		f.add("", f.settings(n))
	}
}

// inside searches the document of another tool for connectors: the values of a Helm chart, a
// task of Ansible, a stack of CloudFormation, a request to MSK Connect.
func (f *finder) inside(n *node, name string) (found bool) {
	for _, item := range n.items() {
		found = f.inside(item, name) || found
	}
	for _, key := range []string{"name", "connectorName", "ConnectorName"} {
		if own := n.scalar(key); own != "" {
			name = own
		}
	}
	class := n.scalar("class")
	switch config := n.get("config"); {
	case n.get("connector.class") != nil:
		f.add(name, f.settings(n))
		return true
	case config != nil && config.kind == objectNode && config.get("connector.class") == nil && strings.HasSuffix(class, "Connector"): // as Strimzi has it
		f.add(name, append([]pair{{key: "connector.class", value: class, line: n.get("class").line}}, f.settings(config)...))
		return true
	}
	for _, m := range n.members() {
		if m.value.kind == objectNode && name == "" {
			name = m.key
		}
		if !f.inside(m.value, name) {
			continue
		}
		if found = true; strings.EqualFold(m.key, "connectorConfiguration") {
			c := &f.connectors[len(f.connectors)-1]
			c.pairs = append(c.pairs, mskOf(n).workerPairs(false)...)
		}
	}
	return found
}

func (f *finder) add(name string, pairs []pair) {
	f.connectors = append(f.connectors, candidate{name: name, pairs: pairs})
}

// settings are the keys of a map. Connect takes scalars; null is no setting.
func (f *finder) settings(n *node) []pair {
	pairs := []pair{}
	for _, m := range n.keys {
		switch m.value.kind {
		case scalarNode:
			pairs = append(pairs, pair{key: m.key, value: m.value.text, line: m.line})
		case nullNode:
			pairs = append(pairs, pair{key: m.key, line: m.line, aside: "null is treated as unset"})
		case objectNode:
			if keys := m.value.keys; len(keys) == 1 && (keys[0].key == "Ref" || strings.HasPrefix(keys[0].key, "Fn::")) { // CloudFormation
				pairs = append(pairs, pair{key: m.key, value: foreignReference("cloudformation", m.key), line: m.line})
				continue
			}
			fallthrough
		default:
			f.fail(m.line, "the value of "+quoted(m.key)+" is "+m.value.what(),
				"Kafka Connect accepts strings, numbers and booleans; write a list as a comma-separated string")
		}
	}
	return pairs
}

// body is that of Connect's REST interface: to create a connector, or as GET
// answers, which has tasks and type as well.
func (f *finder) body(n *node) {
	config := n.get("config")
	name, own := n.scalar("name"), config.scalar("name")
	if name != "" && own != "" && name != own {
		f.fail(config.line, "the name inside config differs from the top-level name", "Connect refuses this too; keep one of them")
	}
	pairs := f.settings(config)
	var beside []pair
	for _, m := range n.keys {
		switch {
		case m.key == "config", m.key == "tasks", m.key == "type":
		case m.key == "name":
			if own == "" && m.value.kind == scalarNode {
				pairs = append([]pair{{key: m.key, value: m.value.text, line: m.line}}, pairs...)
			}
		case m.key == "initial_state":
			beside = append(beside, pair{key: m.key, value: m.value.text, line: m.line})
		default:
			beside = append(beside, pair{key: m.key, value: m.value.text, line: m.line, aside: `outside "config", so not part of the connector's configuration`})
		}
	}
	f.add(name, append(pairs, beside...))
}

// variables searches a document for the environment of a Debezium Server or of a Connect
// worker, in the forms of Docker Compose and of Kubernetes.
func (f *finder) variables(n *node, compose bool) {
	e := environment{compose: compose}
	add := func(name string, line int, value string) { e.add(name, value, line) }
	for _, m := range n.keys {
		switch {
		case m.key == "environment" && m.value.kind == objectNode:
			for _, v := range m.value.keys {
				add(v.key, v.line, v.value.text)
			}
		case m.key == "environment" && m.value.kind == listNode:
			for _, v := range m.value.list {
				name, value, _ := strings.Cut(v.text, "=")
				add(name, v.line, value)
			}
		case m.key == "envFrom":
			for _, from := range m.value.items() {
				for _, p := range f.maps[from.scalar("configMapRef", "name")] {
					add(p.key, p.line, p.value)
				}
				for _, p := range f.maps[from.scalar("secretRef", "name")] {
					add(p.key, p.line, p.value)
				}
			}
		case m.key == "env" && m.value.kind == listNode:
			for _, v := range m.value.list {
				name, value := v.scalar("name"), v.scalar("value")
				if v.get("valueFrom") != nil {
					value = variableIn(name, "", isServerVariable(name)) // of a Secret or ConfigMap: it is set where walpost runs
				}
				add(name, v.line, value)
			}
		default:
			f.variables(m.value, compose)
		}
	}
	for _, item := range n.list {
		f.variables(item, compose)
	}
	f.take(&e, nil)
}

// take adds variables to an environment, and what it holds.
func (f *finder) take(e *environment, more []pair) {
	for _, p := range more {
		e.add(p.key, p.value, p.line)
	}
	if isServer(e.server) {
		f.add("", e.server)
	}
	f.worker = append(f.worker, e.worker()...)
}

// variableMaps are the ConfigMaps and Secrets of a file, by name.
type variableMaps map[string][]pair

func (v variableMaps) collect(n *node) {
	for _, item := range n.resources() {
		v.collect(item)
	}
	kind := n.scalar("kind")
	if kind != "ConfigMap" && kind != "Secret" {
		return
	}
	name := n.scalar("metadata", "name")
	for _, part := range []string{"data", "stringData"} {
		for _, m := range n.get(part).members() {
			text := m.value.text
			if kind == "Secret" && part == "data" {
				if plain, err := base64.StdEncoding.DecodeString(text); err == nil {
					text = string(plain)
				}
			}
			v[name] = append(v[name], pair{key: m.key, value: text, line: m.line})
		}
	}
}
