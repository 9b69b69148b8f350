package connectorconfig

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/smallfile"
)

// pair is a key and a value as a file has them.
type pair struct {
	key   string
	value string
	line  int // 0: not known
	// aside says why the pair is no setting of the connector; empty: it is one.
	aside string
	hint  string // what to do about it
	// strimzi says that it is the name of a KafkaConnector.
	strimzi bool
	// ofWorker marks a setting of the worker that belongs to this connector only. Such pairs follow the connector's own.
	ofWorker bool
	// isDefault marks a setting of the worker that applies only if no file has set the key before.
	isDefault bool
}

// maxFile bounds what is read: a configuration is some kilobytes.
const maxFile = smallfile.Limit

// content is what a file holds: a connector's settings, and what it says about the
// worker that runs it.
type content struct {
	connector, worker []pair
	parameters        map[string]*node // of a Template of OpenShift, with their defaults
	scripts           []pair           // the shell scripts that were searched for the connector, each with its first line
}

// readContent reads any of the forms in which people keep a connector. If an error concerns only the file's
// connectors, the result still has the worker's settings.
func readContent(name string, data []byte) (content, error) {
	if len(data) > maxFile {
		return content{}, &Error{Text: name + ": larger than 1 MiB", Fix: problem.Plain("pass a file that contains only the connector's configuration")}
	}
	text := bytes.TrimSpace(data)
	ext := strings.ToLower(path.Ext(name))
	isYAML := ext == ".yaml" || ext == ".yml" || ext != ".properties" && ext != ".json" && firstKey.Match(text)
	switch {
	case len(text) == 0:
		return content{}, &Error{Text: name + ": the file is empty", Fix: problem.Plain(jsonHint)}
	case isTerraform(text):
		return readTerraform(name, data)
	case text[0] != '{' && !isYAML && ext != ".properties" && !json.Valid(text) && inText(text):
		return readText(name, []pair{{value: string(data), line: 1}})
	case text[0] == '{', text[0] == '[' && ext != ".properties", ext == ".json":
		if !json.Valid(text) {
			data = quoteBare(data)
		}
		n, err := readJSON(name, data)
		if err != nil {
			return content{}, err
		}
		return choose(name, []*node{n})
	case isYAML:
		var c content
		all, err := readYAML(name, data)
		if err == nil {
			c, err = choose(name, all)
		}
		if len(c.connector) == 0 && inText(text) { // a command inside, that registers it
			parts := []pair{{value: string(data), line: 1}} // a page, which is no YAML
			if all != nil {
				parts = commands(data, slices.ContainsFunc(all, func(n *node) bool { return n.get("services") != nil }))
			}
			if inner, e := readText(name, parts); e == nil {
				c.connector, c.scripts, err = inner.connector, inner.scripts, nil
			}
		}
		return c, err
	case manifest.Match(data):
		all, err := readYAML(name, manifests(data))
		if err != nil {
			return content{}, err
		}
		f := search(name, all)
		if isVariables(text) && len(f.connectors)+len(f.worker)+len(f.errs) == 0 {
			return readVariables(data), nil
		}
		c, err := f.content()
		c.scripts = []pair{{value: string(data), line: 1}}
		return c, err
	case hashtable.Match(text):
		return readHashtable(name, data)
	case isStatement(text):
		return readStatements(name, data)
	case isVariables(text):
		return readVariables(data), nil
	}
	pairs, err := readProperties(name, data, true)
	if err == nil && isServer(pairs) {
		pairs, err = readProperties(name, data, false)
	}
	return content{connector: pairs}, err
}

func notUTF8(place string) error {
	return &Error{Text: place + ": not UTF-8", Fix: problem.Plain("save the file as UTF-8")}
}

// firstKey is how YAML begins, behind comments: with ---, a list, or a key and a colon. Properties have
// an equals sign.
var firstKey = regexp.MustCompile(`^(?:#[^\n]*\n\s*)*(?:---[ \t\r]*\n|- |["']?[\w./-]+["']?:(?:\s|$))`)

// isServer says that the keys are those of Debezium Server.
func isServer(pairs []pair) bool {
	return slices.ContainsFunc(pairs, func(p pair) bool {
		key := p.key
		if strings.HasPrefix(key, "%") {
			_, key, _ = strings.Cut(key, ".")
		}
		return hasAnyPrefix(key, serverSource, "debezium.sink.", "debezium.transforms", serverFormat, quarkusSource)
	})
}

// mapPairs orders a map.
func mapPairs(m map[string]string) []pair {
	pairs := make([]pair, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		pairs = append(pairs, pair{key: key, value: m[key]})
	}
	return pairs
}

// candidate is a connector that was found in a file.
type candidate struct {
	name  string // "" where it has none
	pairs []pair
	fault error // why some of its settings are not known
}

// routes says that it is one that walpost can stand in for.
func (c *candidate) routes() bool {
	return slices.ContainsFunc(c.pairs, func(p pair) bool {
		return strings.HasSuffix(p.key, ".type") && strings.Contains(p.key, "transforms.") && isRouter(strings.TrimSpace(p.value))
	})
}

// one gives the connector that is meant: the only one, or the only one with an
// outbox router.
func one(name string, all []candidate) ([]pair, error) {
	if len(all) > 1 {
		var routers []candidate
		var names []string
		for _, c := range all {
			if c.routes() {
				routers = append(routers, c)
				names = append(names, quoted(c.name))
			}
		}
		if len(routers) > 1 {
			return nil, &Error{
				Text: fmt.Sprintf("%s: %d connectors with an outbox router: %s", name, len(routers), strings.Join(names, ", ")),
				Fix:  problem.Plain("put the intended connector in a separate file; each connector needs its own slot and walpost instance"),
			}
		}
		if len(routers) == 1 {
			all = routers
		}
	}
	if len(all) == 0 {
		return nil, &Error{Text: name + ": no connector found in the file", Fix: problem.Plain(jsonHint)}
	}
	return all[0].pairs, all[0].fault
}
