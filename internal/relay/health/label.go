package health

import (
	"cmp"
	"strings"

	"github.com/walpost/walpost/checkpoint"
)

// labels has the manual's words for the states, finding codes and gap reasons whose names use other words.
var labels = map[string]string{
	string(Holding):           "stalled",
	string(WaitingForSlot):    "standby",
	Poison.String():           "refused event",
	Recovering.String():       "deduplication scan",
	Clone.String():            "clone",
	StandbyBehind.String():    "standby lagging",
	Misnamed.String():         "template reverted",
	checkpoint.Released:       "WAL released by the guard",
	checkpoint.KafkaLost:      "Kafka has lost records",
	checkpoint.AnotherKafka:   "another Kafka cluster",
	checkpoint.AnotherCluster: "another PostgreSQL cluster",
}

var properNames = map[string]string{"kafka": "Kafka", "postgres": "PostgreSQL", "wal": "WAL", "dsn": "DSN", "tls": "TLS"}

// Label returns the words that status and the page show for a state, a finding's code or a gap's reason.
func Label(code string) string {
	if text, ok := labels[code]; ok {
		return text
	}
	words := strings.Split(code, "_")
	for i, word := range words {
		words[i] = cmp.Or(properNames[word], word)
	}
	return strings.Join(words, " ")
}
