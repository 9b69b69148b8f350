package routing

import (
	"maps"
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
)

// probed is a configuration with its table.
type probed struct {
	topic, key, partitioner string
	routedBy                string
	entries                 map[string]string
	extra                   decoder.Column
}

func (p probed) compare(before routing, written ...string) (routing, []string) {
	w, relations := p.watcher()
	return w.compareProbes(before, relations, written)
}

func (p probed) watcher() (*Watcher, []*decoder.Relation) {
	cfg := &config.Config{Topic: "shop.<aggregate_type>"}
	if p.topic != "" {
		cfg.Topic = p.topic
	}
	cfg.Topics.Map = p.entries
	cfg.Kafka.Partitioner = p.partitioner
	cfg.Postgres.Tables = []config.Table{{Schema: "public", Name: "outbox", Columns: config.Columns{AggregateID: p.key, AggregateType: p.routedBy}}}
	rel := &decoder.Relation{Namespace: "public", Name: "outbox", Columns: []decoder.Column{p.extra}}
	for name := range strings.FieldsSeq("event_id aggregate_type aggregate_id event_type payload") {
		rel.Columns = append(rel.Columns, decoder.Column{Name: name, TypeOID: 25})
	}
	return &Watcher{Config: cfg, Outbox: tables.Own(cfg)}, []*decoder.Relation{rel}
}

func TestProbes(t *testing.T) {
	t.Parallel()
	text := func(name string) decoder.Column { return decoder.Column{Name: name, TypeOID: 25} }
	entry := func(value, topic string) probed { return probed{entries: map[string]string{value: topic}} }
	const two = "shop.<aggregate_type>.<event_type>"
	for name, c := range map[string]struct {
		before, after probed
		want          string // empty: no change
	}{
		"another key":        {probed{}, probed{key: "buyer", extra: text("buyer")}, "<aggregate_id> to <buyer>"},
		"the key, spelled":   {probed{}, probed{key: "aggregate_id"}, ""},
		"the key's type":     {probed{key: "a", extra: decoder.Column{Name: "a", TypeOID: 2950}}, probed{key: "a", extra: text("a")}, ""},
		"a renamed key":      {probed{key: "b\na", extra: text("a")}, probed{key: "b", extra: text("b")}, ""},
		"the partitioner":    {probed{partitioner: "murmur2"}, probed{partitioner: "crc32"}, "crc32"},
		"a filter":           {probed{}, probed{topic: "shop.<aggregate_type|snake>"}, "shop.<aggregate_type> to shop.<aggregate_type|snake>"},
		"a removed filter":   {probed{topic: "shop.<aggregate_type|last>"}, probed{}, "shop.<aggregate_type|last> to shop.<aggregate_type>"},
		"a harmless filter":  {probed{}, probed{topic: "shop.<aggregate_type|safe>"}, ""},
		"the same schema":    {probed{topic: "shop.public"}, probed{topic: "shop.<schema>"}, ""},
		"another header":     {probed{topic: "shop.<header:a>"}, probed{topic: "shop.<header:b>"}, "<header:b>"},
		"an unused entry":    {probed{}, entry("glaze", "glazes"), ""},
		"a used entry":       {probed{}, entry("kiln", "kilns"), "shop.kiln to kilns"},
		"a redundant entry":  {probed{}, entry("kiln", "shop.kiln"), ""},
		"a changed entry":    {entry("pot", "pots"), entry("pot", "jars"), "pots to jars"},
		"a removed entry":    {entry("pot", "pots"), probed{}, "pots to shop.pot"},
		"unused, corrected":  {entry("glaze", "typo"), entry("glaze", "glazes"), ""},
		"unused, removed":    {entry("glaze", "glazes"), probed{}, ""},
		"a respelled entry":  {entry("pot", "pots"), entry("<aggregate_type>:pot", "pots"), ""},
		"two placeholders":   {probed{topic: two}, probed{topic: two, entries: map[string]string{"Fired": "fired"}}, "shop.<aggregate_type>.Fired to fired"},
		"only its new topic": {probed{topic: two}, probed{topic: two, entries: map[string]string{"Fired": "shop.kiln.Fired"}}, ""},
	} {
		recorded, _ := c.before.compare(routing{})
		current, changes := c.after.compare(recorded, "shop.kiln", "shop.kiln.Fired", "pots")
		if len(changes) != min(len(c.want), 1) || !strings.Contains(strings.Join(changes, ""), c.want) {
			t.Errorf("%s: got %q, want %q", name, changes, c.want)
		}
		maps.Copy(recorded, current)
		if _, again := c.after.compare(recorded, "shop.kiln", "shop.kiln.Fired", "pots"); len(again) > 0 {
			t.Errorf("%s, after a restart: %q", name, again)
		}
	}
}

func TestRecordWithoutProbes(t *testing.T) {
	t.Parallel()
	mapped := probed{entries: map[string]string{"kiln": "kilns"}}
	recorded, _ := mapped.compare(routing{})
	earlier := routing{"topic": recorded["topic"]}
	if _, changes := mapped.compare(earlier, "shop.kiln"); len(changes) > 0 {
		t.Errorf("the same settings: %q", changes)
	}
	if _, changes := (probed{}).compare(earlier); len(changes) != 1 {
		t.Errorf("other settings: %q", changes)
	}
}

func TestUnusedEntryAddedAgain(t *testing.T) {
	t.Parallel()
	mapped := probed{entries: map[string]string{"glaze": "glazes"}}
	recorded := routing{}
	for i, p := range []probed{mapped, {}, mapped} {
		current, changes := p.compare(recorded, "shop.kiln")
		if len(changes) > 0 {
			t.Errorf("start %d: %q", i, changes)
		}
		maps.Copy(recorded, current)
	}
}

func TestConnectorReplacedByOwnSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		regex, transforms string
		want              int
	}{{defaultTopicRegex, "", 0}, {"(.*)", "", 0}, {"(kiln)", "", 1}, {defaultTopicRegex, "RegexRouter", 1}} {
		own, _ := probed{}.compare(routing{})
		recorded := maps.Clone(own)
		delete(recorded, "topic")
		recorded[topicRegex] = c.regex
		recorded[routingTransforms] = c.transforms
		recorded.supersede(routing{})
		if _, changes := (probed{}).compare(recorded); len(changes) != c.want {
			t.Errorf("%+v: %q", c, changes)
		}
		earlier := routing{"topic": own["topic"], topicRegex: c.regex, routingTransforms: c.transforms}
		if _, changes := (probed{}).compare(earlier); len(changes) > 0 {
			t.Errorf("%+v, replaced under an earlier release: %q", c, changes)
		}
	}
}

func TestStaleProbes(t *testing.T) {
	t.Parallel()
	usual := probed{key: "aggregate_id"}
	recorded, _ := usual.compare(routing{})
	for _, p := range []probed{{key: "absent"}, usual} { // the first gives no probe
		current, changes := p.compare(recorded)
		if len(changes) != 1 || (current[keyOf+"public.outbox"] == "") != (p.key == "absent") {
			t.Errorf("key %s: changes %q, stored %q", p.key, changes, current)
		}
		maps.Copy(recorded, current)
	}

	moved := probed{topic: "moved"}
	current, _ := moved.compare(routing{})
	recorded["topic"] = current["topic"] // an earlier release stores only the setting
	if _, changes := moved.compare(recorded); len(changes) > 0 {
		t.Errorf("an upgrade: %q", changes)
	}
	if _, changes := usual.compare(recorded); len(changes) != 1 {
		t.Errorf("an upgrade that restores the topic: %q", changes)
	}
}

func TestProbesOutliveNewTopics(t *testing.T) {
	t.Parallel()
	recorded, _ := probed{}.compare(routing{})
	recorded[countOf+"shop.kiln"] = "1"
	recorded[stored.KeptEventsPrefix+"shop.kiln"] = "true"
	if _, changes := (probed{key: "event_type"}).compare(recorded); len(changes) != 1 {
		t.Errorf("got %q, want the key's change", changes)
	}
}

func TestSameTopics(t *testing.T) {
	t.Parallel()
	byKind := probed{routedBy: "kind", extra: decoder.Column{Name: "kind", TypeOID: 25}}
	for name, c := range map[string]struct {
		before, after probed
		want          bool
	}{
		"nothing":          {probed{}, probed{}, true},
		"the partitioner":  {probed{partitioner: "murmur2"}, probed{partitioner: "crc32"}, true},
		"the template":     {probed{}, probed{topic: "v2.<aggregate_type>"}, false},
		"the map":          {probed{}, probed{entries: map[string]string{"pot": "pots"}}, false},
		"a named column":   {probed{}, byKind, false},
		"a default column": {byKind, probed{}, false},
	} {
		recorded, _ := c.before.compare(routing{})
		current, _ := c.after.compare(recorded)
		if w, _ := c.after.watcher(); w.sameTopics(current, recorded) != c.want {
			t.Errorf("after a change of %s: want %t", name, c.want)
		}
	}
	w, _ := probed{}.watcher()
	current, _ := probed{}.compare(routing{})
	if w.sameTopics(current, routing{}) || !w.sameTopics(current, w.configuredRouting()) {
		t.Error("want a change if nothing is recorded, and none if only the settings are")
	}
}
