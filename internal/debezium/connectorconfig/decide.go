package connectorconfig

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/router"
)

// keptKey is a key that Convert keeps.
type keptKey struct {
	key, raw string
	origin   string
	secret   bool
}

// decide goes through every key that is set, then through the defaults.
func (r *reading) decide() {
	if r.guessed.decision != "" {
		r.enter(&setting{written: "debezium.version", value: r.version.String(), origin: "default"}, nil, r.guessed)
	}
	r.router()
	r.converters()
	r.noteApicurioVersion()
	r.prepareTables()
	for _, s := range r.connector.order {
		r.enter(s, r.table(s), explained(s, r.decideOne(s)))
	}
	for _, s := range r.worker.order {
		r.enter(s, nil, r.decideWorker(s))
	}
	for _, group := range r.tables {
		for i := range group.rules {
			rule := &group.rules[i]
			key := group.prefix + rule.key
			if r.set(key) || strings.HasSuffix(rule.key, "*") || rule.def == "" && !rule.show {
				continue
			}
			if r.partial && rule.own {
				continue
			}
			s := &setting{written: r.writtenAs(key), key: key, value: rule.def, origin: "default"}
			if v := rule.decide(r, s); v.decision != "" && (rule.show || v.severity != SeveritySame) {
				r.enter(s, nil, v)
			}
		}
	}
	r.noteUnstableKeys()
	r.finish()
}

// writtenAs is how the file would have a key.
func (r *reading) writtenAs(key string) string {
	if r.server {
		return serverName(key)
	}
	return key
}

// storageKeys name topics of Kafka Connect itself. The last one is a connector's key.
var storageKeys = []string{"config.storage.topic", "offset.storage.topic", "status.storage.topic", "offsets.storage.topic"}

// noteStorage notes a topic of Kafka Connect that has an unusual name. Convert keeps it: the worker's file is not read afterwards.
func (r *reading) noteStorage(s *setting) {
	topic := strings.TrimSpace(s.value)
	if !slices.Contains(storageKeys, s.key) || s.overridden != "" || s.unresolved != nil || router.RefusesTopic(topic) {
		return
	}
	r.spec.StorageTopics = append(r.spec.StorageTopics, topic)
	if key := r.writtenAs(s.key); !slices.ContainsFunc(r.spec.kept, func(k keptKey) bool { return k.key == key }) {
		r.spec.kept = append(r.spec.kept, keptKey{key, s.raw, s.origin, s.secret})
	}
}

// enter puts a verdict into the report.
func (r *reading) enter(s *setting, rule *rule, v verdict) {
	r.report.Entries = append(r.report.Entries, Entry{
		Key: s.written, Value: s.show(), Origin: s.origin, Set: s.set,
		Decision: v.decision, Severity: v.severity, Does: v.does, Difference: v.difference, Hint: problem.Plain(v.hint), Variable: v.variable, near: v.near,
	})
	if s.unresolved != nil {
		r.report.Unresolved++
		if !r.report.Entries[len(r.report.Entries)-1].NeedsAttention() { // it stops a relay even if the key is ignored
			r.revise(s, later(s.unresolved))
		}
	}
	if s.unresolved != nil && (s.worker || rule != nil && rule.own) {
		r.spec.unread = append(r.spec.unread, keptKey{s.written, s.raw, s.origin, s.secret})
	}
	r.noteStorage(s)
	if s.worker && !strings.Contains(s.key, ".converter") {
		return // brokers and producer: walpost has options of its own
	}
	if s.set && v.decision == Honoured && s.overridden == "" && (rule == nil || !rule.own) {
		r.spec.kept = append(r.spec.kept, keptKey{s.written, s.raw, s.origin, s.secret})
	}
}

// revise replaces what the report says about a setting.
func (r *reading) revise(s *setting, v verdict) {
	for i := range r.report.Entries {
		if e := &r.report.Entries[i]; e.Key == s.written && e.Origin == s.origin {
			e.Decision, e.Severity, e.Does, e.Difference, e.Variable, e.near = v.decision, v.severity, v.does, v.difference, v.variable, v.near
			e.Hint = cmp.Or(v.fix, problem.Plain(v.hint))
		}
	}
}

// decideOne decides about a key of the connector's file.
func (r *reading) decideOne(s *setting) verdict {
	if s.aside.decision != "" {
		return s.aside
	}
	if s.overridden != "" {
		return ignored("overridden by " + s.overridden + ", which takes precedence")
	}
	if v, ok := r.verdicts[s]; ok {
		return v
	}
	rule := r.table(s)
	if rule == nil {
		return r.unknown(s)
	}
	if s.unresolved != nil {
		return later(s.unresolved)
	}
	return rule.decide(r, s)
}

// group is a table of keys after a prefix.
type group struct {
	prefix string
	rules  []rule
}

// prepareTables finds the tables that apply, the ones with a prefix first.
func (r *reading) prepareTables() {
	r.tables = []group{{producerOverride, producerRules(r.server)}, {topicCreation, topicRules()}}
	if r.alias != "" {
		r.tables = append(r.tables, group{r.aliasPrefix(), routerRules()})
	}
	for _, rules := range [][]rule{
		identityRules(), databaseRules(), databaseTokenRules(), selectionRules(), replicationRules(), snapshotRules(),
		valueRules(), topicNameRules(), connectRules(), otherRules(),
	} {
		r.tables = append(r.tables, group{"", rules})
	}
	if r.server {
		r.tables = append(r.tables, group{"", serverRules()})
	}
}

// table finds the rule of a setting; nil when there is none.
func (r *reading) table(s *setting) *rule {
	if isDriverSecurityKey(s.key) {
		return &rule{key: s.key, own: true, decide: decideDriverKey}
	}
	for _, group := range r.tables {
		key, ok := strings.CutPrefix(s.key, group.prefix)
		if !ok {
			continue
		}
		if rule := findRule(group.rules, key); rule != nil {
			return rule
		}
	}
	return nil
}

// findRule prefers the key itself to a pattern.
func findRule(rules []rule, key string) *rule {
	for i := range rules {
		if rules[i].key == key {
			return &rules[i]
		}
	}
	for i := range rules {
		if prefix, ok := strings.CutSuffix(rules[i].key, "*"); ok && strings.HasPrefix(key, prefix) && len(key) > len(prefix) {
			return &rules[i]
		}
	}
	return nil
}

// comment is how people write comments where there are none.
var comment = regexp.MustCompile(`^\s*(//|#|;)|(?i)^[_.$-]*(comments?|notes?|doc|description|readme|todo)\b|(?i)^_+[a-z]`)

// unknown skips a key that is in no table, as Debezium and Kafka Connect do.
// One that looks misspelt is shown first: the user probably wanted another key.
func (r *reading) unknown(s *setting) verdict {
	who, prefix := "neither Debezium nor Kafka Connect has this key, so it has no effect", ""
	if r.alias != "" && strings.HasPrefix(s.key, r.aliasPrefix()) {
		who, prefix = "the router has no such option, so it has no effect", r.aliasPrefix()
	}
	if comment.MatchString(strings.TrimPrefix(s.key, prefix)) {
		return ignored("a comment")
	}
	if hint, ok := r.near(s, prefix); ok {
		return misspelt(who, hint)
	}
	return ignored(who)
}

// A suggestion is dear; a file with more unknown keys, or longer ones, is none.
const (
	maxSuggestions = 100
	maxSuggested   = 200
)

func (r *reading) closest(key string, names []string) (string, bool) {
	if r.suggested++; r.suggested > maxSuggestions || len(key) > maxSuggested {
		return "", false
	}
	return config.Closest(key, names)
}

// near suggests a known key. A key that is meant to hold a secret is masked,
// whatever it is called.
func (r *reading) near(s *setting, prefix string) (hint string, ok bool) {
	var names []string
	for _, group := range r.tables {
		if prefix != "" && group.prefix != prefix {
			continue
		}
		for i := range group.rules {
			if !strings.HasSuffix(group.rules[i].key, "*") {
				names = append(names, strings.TrimPrefix(group.prefix, prefix)+group.rules[i].key)
			}
		}
	}
	if prefix == "" {
		names = append(names, "key.converter", "value.converter", "header.converter")
	}
	key := strings.TrimPrefix(s.key, prefix)
	found, ok := r.closest(key, names)
	if !ok {
		return "", false
	}
	if isSecretName(found) {
		s.secret = true
	}
	written := strings.TrimSuffix(s.written, key) + found
	return fmt.Sprintf("did you mean %q?", written), true
}

// required refuses where a key is missing; what Convert keeps lacks those that
// walpost has itself.
func required(does, hint string, put func(r *reading, v string)) decide {
	return func(r *reading, s *setting) verdict {
		v := strings.TrimSpace(s.value)
		if v == "" {
			if !s.set && r.opt.HasDSN && strings.HasPrefix(s.key, "database.") {
				return moot("postgres.dsn names the database")
			}
			if !s.set {
				return refused("not set, and Debezium has no default", hint)
			}
			return malformed(s, hint)
		}
		put(r, v)
		return same(does)
	}
}

// over notes a value for an option of walpost's own.
func (r *reading) over(name, value string, s *setting) *Overlay {
	o := Overlay{Name: name, Text: value, Origin: s.origin, Key: s.written, Secret: s.secret}
	if !s.set {
		o.Origin = DefaultOrigin
	}
	i := slices.IndexFunc(r.spec.overlay, func(o Overlay) bool { return o.Name == name })
	if i < 0 {
		i = len(r.spec.overlay)
		r.spec.overlay = append(r.spec.overlay, o)
	}
	r.spec.overlay[i] = o
	return &r.spec.overlay[i]
}
