package routing

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// Watcher compares the routing of one relay with the recorded one.
type Watcher struct {
	Config      *config.Config
	Outbox      *tables.Outbox
	Hosts       *pg.Hosts
	Store       *checkpoint.Store
	Kafka       *sink.Kafka
	Application string // application_name
	Snapshot    func() health.Snapshot
	Changed     func() // called after a routing is recorded
	InCommand   bool   // a refusal ends the relay, because a command waits for it
	Log         *zap.Logger

	gate gate
}

// routing has the probes, settings and partition counts that show where events go. Names and values are stored.
type routing map[string]string

const routingTimeout = 5 * time.Second

// changesFrom describes the values that differ from before. A new name is no change, so neither is a new topic, a
// new table or an upgrade.
func (r routing) changesFrom(before routing) (changes []string) {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		old, known := before[name]
		// A renamed column has one name per line.
		if known && !slices.ContainsFunc(strings.Split(old, "\n"), func(v string) bool { return slices.Contains(strings.Split(r[name], "\n"), v) }) {
			changes = append(changes, fmt.Sprintf("%s from %s to %s", name, firstValue(old), firstValue(r[name])))
		}
	}
	return changes
}

// firstValue returns the first line of a stored value. It adds no quotes, because those can be part of a key.
func firstValue(value string) string {
	first, _, _ := strings.Cut(value, "\n")
	return cmp.Or(first, "none")
}

// configuredRouting returns the routing settings, without the probes.
func (w *Watcher) configuredRouting() routing {
	// Own settings route like a connector with the default of these two.
	r := routing{"kafka.partitioner": w.Config.Kafka.Partitioner, topicRegex: defaultTopicRegex, routingTransforms: ""}
	maps.Copy(r, w.Outbox.Routing)
	return r
}
