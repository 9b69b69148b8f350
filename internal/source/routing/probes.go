package routing

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot/catalog"
)

// Prefixes of the stored names in a routing.
const (
	topicOf     = "the topic of "            // a table
	keyOf       = "the key of "              // a table
	partitionOf = "the partition column of " // a table
	topicFor    = "the topic for "           // an entry of topics.map, as <placeholder>:value
	countOf     = "partition count of "      // a topic
)

// probedWith is the stored name of the digest of the settings that the stored probes belong to.
const probedWith = "settings of the probes"

// Stored names of a connector's settings that no probe covers.
const (
	topicRegex        = "route.topic.regex"
	routingTransforms = "routing transforms"
)

// defaultTopicRegex is a connector's default for topicRegex.
const defaultTopicRegex = "(?<routedByValue>.*)"

// comparison relates this instance's routing to a recorded one.
type comparison struct {
	current routing // this instance's settings and probes
	changes []string
}

// probeRouting compares this instance's routing with before.
func (w *Watcher) probeRouting(ctx context.Context, before routing, tables []catalog.Table) (comparison, error) {
	conn, err := pg.Connect(ctx, w.Hosts.Config(), w.Application)
	if err != nil {
		return comparison{}, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	defs, err := catalog.DescribeTables(ctx, conn, tables)
	if err != nil {
		return comparison{}, err
	}
	written, err := checkpoint.WrittenTopics(ctx, conn, w.Config.Postgres.Slot)
	if err != nil {
		return comparison{}, err
	}
	var relations []*decoder.Relation
	for _, t := range tables {
		if def := defs[t]; def != nil {
			def.Columns = slices.Concat(def.Columns, def.Generated)
			relations = append(relations, rowchange.RelationOf(def))
		}
	}
	current, changes := w.compareProbes(before, relations, written)
	return comparison{current, changes}, nil
}

// compareProbes is probeRouting for known tables and written topics. It compares settings if recorded has no valid
// probe of the tables.
func (w *Watcher) compareProbes(recorded routing, tables []*decoder.Relation, written []string) (current routing, changes []string) {
	settings := w.configuredRouting()
	before := recorded.comparableTo(settings)
	current = w.probeTables(tables)
	probed := slices.ContainsFunc(slices.Collect(maps.Keys(current)), func(name string) bool { return before[name] != "" })
	w.probeMap(before, current, tables, written)
	changes = current.changesFrom(before)
	from, _ := stored.ParseRouting(before["topic"])
	to, _ := stored.ParseRouting(settings["topic"])
	if last := len(changes) - 1; last >= 0 && strings.HasPrefix(changes[last], topicOf) && from != to && strings.Contains(from+to, "|") {
		// A filter leaves the invented value in the probe, so the templates are shown.
		changes[last] = fmt.Sprintf("the topic template from %s to %s", cmp.Or(from, "a connector's"), cmp.Or(to, "a connector's"))
	}
	if len(changes) > 1 {
		changes = []string{fmt.Sprintf("%s (one of %d differences)", changes[len(changes)-1], len(changes))} // topics sort last
	}
	if changes = append(changes, settings.unprobed().changesFrom(before)...); !probed {
		changes = settings.changesFrom(before)
	}
	maps.Copy(current, settings)
	current.supersede(recorded)
	return current, changes
}

// comparableTo returns the stored routing r without the values that are outdated or equivalent to those in settings.
func (r routing) comparableTo(settings routing) routing {
	stale := r[probedWith] != r.settingsDigest()
	kept := maps.Clone(r)
	maps.DeleteFunc(kept, func(name, value string) bool { return isProbe(name) && (stale || value == "") })
	if stale && r["topic"] != "" && settings["topic"] != "" { // a stored routing may still have a replaced connector's settings
		delete(kept, routingTransforms)
		delete(kept, topicRegex)
	}
	if matchesAll(r[topicRegex]) && matchesAll(settings[topicRegex]) {
		delete(kept, topicRegex)
	}
	return kept
}

// supersede prepares r to be stored on top of recorded. It adds the digest of the resulting settings, and clears the
// probes of other settings that r does not replace.
func (r routing) supersede(recorded routing) {
	merged := maps.Clone(recorded)
	maps.Copy(merged, r)
	r[probedWith] = merged.settingsDigest()
	for name := range recorded {
		if isProbe(name) && r[name] == "" && r[probedWith] != recorded[probedWith] {
			r[name] = ""
		}
	}
}

// settingsDigest identifies the settings in r.
func (r routing) settingsDigest() string {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if name != probedWith && !isProbe(name) && !strings.HasPrefix(name, countOf) && !strings.HasPrefix(name, stored.KeptEventsPrefix) {
			text = fmt.Appendf(text, "%s\x00%s\x00", name, r[name])
		}
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

func isProbe(name string) bool {
	return slices.ContainsFunc([]string{topicOf, keyOf, partitionOf, topicFor}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// probeTables routes an invented row of each table.
func (w *Watcher) probeTables(tables []*decoder.Relation) routing {
	cfg := w.Config
	r := routing{}
	add := func(name, value string) { r[name] = strings.TrimPrefix(r[name]+"\n"+cmp.Or(value, "none"), "\n") }
	if w.Outbox.Template != "" && cfg.Messages() {
		add(topicOf+"logical messages", cfg.Topic)
	}
	for _, rel := range tables {
		table := catalog.Table{Schema: rel.Namespace, Name: rel.Name}.String()
		for _, p := range w.Outbox.Probe(rel, "") {
			add(topicOf+table, p.Topic)
			add(keyOf+table, p.Key)
			add(partitionOf+table, p.Partition)
		}
	}
	return r
}

// probeMap adds to current the topic of each value that topics.map has or once had. It leaves the value's
// former topic in before only if that was written to.
func (w *Watcher) probeMap(before, current routing, tables []*decoder.Relation, written []string) {
	recorded := maps.Clone(before)
	add := func(key, topic, unmapped string) {
		former := cmp.Or(recorded[topicFor+key], unmapped)
		wasUsed := func(name string) bool { // the new topic may have records by now
			return fitsTemplate(former, name) && (before[countOf+name] != "" || !fitsTemplate(topic, name))
		}
		current[topicFor+key] = topic
		delete(before, topicFor+key)
		if slices.ContainsFunc(written, wasUsed) {
			before[topicFor+key] = former
		}
	}
	var keys []string
	for name := range before {
		if key, ok := strings.CutPrefix(name, topicFor); ok {
			keys = append(keys, key)
		}
	}
	if w.Outbox.Template == "" {
		for _, key := range keys {
			if value, ok := strings.CutPrefix(key, "<aggregate_type>:"); ok && len(tables) > 0 {
				for _, p := range w.Outbox.Probe(tables[0], value) {
					add(key, p.Topic, "")
				}
			}
		}
		return
	}
	router, err := route.New(rows.RouteOptions(w.Config))
	if err != nil {
		return // the relay would not have started
	}
	for _, key := range append(keys, router.MappedValues()...) {
		topic, unmapped := router.ProbeValue(key)
		add(key, topic, unmapped)
	}
}

var placeholders = regexp.MustCompile(`<[^>]*>`)

// fitsTemplate reports whether a template can give a topic.
func fitsTemplate(template, topic string) bool {
	fits, _ := path.Match(placeholders.ReplaceAllString(template, "*"), topic) // a malformed pattern is no topic name either
	return fits
}

// unprobed returns the settings whose effect no probe shows. A connector's regular expressions may match only real values.
func (r routing) unprobed() routing {
	names := []string{"kafka.partitioner", topicRegex, routingTransforms}
	if !matchesAll(r[topicRegex]) {
		names = append(names, "route.topic.replacement")
	}
	kept := maps.Clone(r)
	maps.DeleteFunc(kept, func(name, _ string) bool { return !slices.Contains(names, name) })
	return kept
}

// matchesAll reports whether a value of topicRegex treats all events alike.
func matchesAll(regex string) bool {
	return regex == "" || regex == "(.*)" || regex == defaultTopicRegex
}
