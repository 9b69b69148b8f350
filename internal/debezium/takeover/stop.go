package takeover

import (
	"fmt"
	"net/url"
	"slices"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
)

// isOlderThan reports whether the connector's version of Debezium precedes major.minor.
func isOlderThan(spec *connectorconfig.Spec, major, minor int) bool {
	return slices.Compare(spec.Router.Release[:], []int{major, minor}) < 0
}

// stopStep returns the step that stops Debezium, or pauses it if walpost terminates its session.
//
// Kafka Connect can stop a connector since 3.5. Its version is unknown, so Debezium's stands in for it: deleting the
// connector works on every worker, and keeps the stored offset.
func stopStep(spec *connectorconfig.Spec, terminate bool) Step {
	name := url.PathEscape(spec.Name)
	address := "http://CONNECT:8083/connectors/" + name
	setState := func(state string) string {
		return fmt.Sprintf(`kubectl patch kafkaconnector %s --type merge -p '{"spec":{"state":"%s"}}'`, shell.Quote(name), state)
	}
	var text, rest, strimzi string
	switch {
	case spec.Server:
		return Step{Who: You, Text: "stop Debezium Server"}
	case terminate:
		text = "pause the connector: a running connector reconnects whenever its session is terminated"
		rest = "curl -X PUT " + shell.Quote(address+"/pause")
		strimzi = setState("paused")
	case isOlderThan(spec, 2, 4):
		text = "keep the connector's configuration in a file, and delete the connector: Kafka Connect before 3.5 cannot stop one, and pausing keeps the slot"
		rest = "curl -X DELETE " + shell.Quote(address)
		strimzi = "kubectl delete kafkaconnector " + shell.Quote(name)
	default:
		text = "stop the connector (before Kafka Connect 3.5, delete it); pausing is not enough, because a paused connector keeps the slot"
		rest = "curl -X PUT " + shell.Quote(address+"/stop")
		strimzi = setState("stopped")
	}
	command := strimzi
	if spec.Strimzi {
		text += "; this step has not been tested with Strimzi"
	} else {
		command = rest
		text += "; with Strimzi (untested), do that through its KafkaConnector, or the operator restarts it"
	}
	if spec.Name == "" {
		return Step{Who: You, Text: text}
	}
	return Step{Who: You, Text: text, Do: []string{command}}
}
