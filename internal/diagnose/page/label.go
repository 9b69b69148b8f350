package page

import (
	"cmp"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/health"
)

// labels has the manual's words for the states, finding codes and gap reasons whose names use other words.
// docs/reference/readiness.md lists them.
var labels = map[string]string{
	string(health.Holding):        "stalled",
	health.Poison.String():        "refused event",
	health.Recovering.String():    "deduplication scan",
	health.Clone.String():         "clone",
	health.StandbyBehind.String(): "standby lagging",
	health.Misnamed.String():      "template reverted",
	checkpoint.Released:           "WAL released by the guard",
	checkpoint.KafkaLost:          "Kafka has lost records",
	checkpoint.AnotherKafka:       "another Kafka cluster",
	checkpoint.AnotherCluster:     "another PostgreSQL cluster",
}

var properNames = map[string]string{"kafka": "Kafka", "postgres": "PostgreSQL", "wal": "WAL", "dsn": "DSN", "tls": "TLS"}

// label returns the words that the page shows for a state, a finding's code or a gap's reason.
func label(code string) string {
	if text, ok := labels[code]; ok {
		return text
	}
	words := strings.Split(code, "_")
	for i, word := range words {
		words[i] = cmp.Or(properNames[word], word)
	}
	return strings.Join(words, " ")
}
