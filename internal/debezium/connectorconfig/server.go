package connectorconfig

import (
	"regexp"
	"slices"
	"strings"
)

// The prefixes of Debezium Server.
const (
	serverPrefix   = "debezium."
	serverSource   = "debezium.source."
	serverProducer = "debezium.sink.kafka.producer."
	quarkusSource  = "quarkus.debezium."
	serverFormat   = "debezium.format."
)

// isServerKey says that a key is written as Debezium Server's file has it.
func isServerKey(key string) bool {
	return strings.HasPrefix(key, serverPrefix) || strings.HasPrefix(key, "quarkus.") || strings.HasPrefix(key, "%")
}

// canonical is the key as a connector has it. What Debezium Server has for
// itself keeps its name.
func canonical(written string) string {
	if hasAnyPrefix(written, "debezium.transforms", "debezium.predicates") {
		return strings.TrimPrefix(written, serverPrefix)
	}
	if key, ok := strings.CutPrefix(written, serverProducer); ok {
		return producerOverride + key
	}
	return strings.TrimPrefix(written, serverSource)
}

// inForce puts the keys of the profile in force, %prod. unless QUARKUS_PROFILE says
// otherwise, after the plain ones, which they replace.
func (r *reading) inForce(pairs []pair) []pair {
	profiles := splitList(r.env["QUARKUS_PROFILE"])
	if len(profiles) == 0 {
		profiles = []string{"prod"}
	}
	var plain, own []pair
	for _, p := range pairs {
		names, key, ok := strings.Cut(strings.TrimPrefix(p.key, "%"), ".")
		if !ok || !strings.HasPrefix(p.key, "%") || !slices.ContainsFunc(splitList(strings.Trim(names, "{}")), func(name string) bool { return slices.Contains(profiles, name) }) {
			plain = append(plain, p)
			continue
		}
		p.key = key
		own = append(own, p)
	}
	return append(plain, own...)
}

// otherSink says that Debezium Server writes to another system than Kafka, which is
// all that there is to say then.
func (r *reading) otherSink() bool {
	return r.server && r.set("debezium.sink.type") && r.value("debezium.sink.type", "") != "kafka"
}

// serverName is how Debezium Server's file has a connector's key; the reverse of
// canonical.
func serverName(key string) string {
	switch {
	case isServerKey(key), strings.HasPrefix(key, topicCreation):
		return key
	case strings.HasPrefix(key, "transforms"), strings.HasPrefix(key, "predicates"):
		return serverPrefix + key
	}
	if rest, ok := strings.CutPrefix(key, producerOverride); ok {
		return serverProducer + rest
	}
	return serverSource + key
}

// serverVariable is a variable's name that Debezium Server takes for one of its
// keys: it lowers the name and makes dots of its underscores.
var serverVariable = regexp.MustCompile(`^DEBEZIUM_(SOURCE|SINK|FORMAT|TRANSFORMS|PREDICATES)(_[A-Za-z0-9_]+)?$`)

// serverEnvironment gives the keys that the environment sets or replaces, in
// the order of the list.
func serverEnvironment(environ []string) []pair {
	var pairs []pair
	for _, item := range environ {
		name, value, _ := strings.Cut(item, "=")
		if serverVariable.MatchString(name) || strings.HasPrefix(name, "QUARKUS_DEBEZIUM_") {
			pairs = append(pairs, pair{key: strings.ReplaceAll(strings.ToLower(name), "_", "."), value: value})
		}
	}
	return pairs
}
