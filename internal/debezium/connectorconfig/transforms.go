package connectorconfig

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
)

const routerClass = "io.debezium.transforms.outbox.EventRouter"

// isRouter knows the outbox router by its class, which Connect lets be abbreviated.
func isRouter(class string) bool { return class == routerClass || class == "EventRouter" }

// aliasPrefix begins the keys of the router.
func (r *reading) aliasPrefix() string { return "transforms." + r.alias + "." }

// routerValue gives an option of the router.
func (r *reading) routerValue(option, otherwise string) string {
	return r.value(r.aliasPrefix()+option, otherwise)
}

// router finds the outbox router, and decides about the transforms on both sides of
// it.
func (r *reading) router() {
	aliases := splitList(r.value("transforms", ""))
	var routers []int
	for i, alias := range aliases {
		if class, _ := r.connector.get("transforms." + alias + ".type"); isRouter(class) {
			routers = append(routers, i)
			r.alias = alias
		}
	}
	if s := r.connector.byKey["transforms"]; s != nil {
		switch {
		case len(routers) == 0:
			r.verdicts[s] = noRouter()
		case len(routers) > 1 && slices.ContainsFunc(routers, func(i int) bool { return r.set("transforms." + aliases[i] + ".predicate") }):
			r.verdicts[s] = refused("there are two outbox routers with predicates, and a relay has one router",
				"run one relay for each router: give each a copy of this file with only that router, its tables in table.include.list, and its own slot.name; "+
					`see "Two routers" in docs/reference/debezium.md`)
		case len(routers) > 1:
			r.verdicts[s] = refused("there are two outbox routers", "keep one of them")
		case slices.ContainsFunc(aliases, func(a string) bool { return !r.set("transforms." + a + ".type") }):
			r.verdicts[s] = refused("a transform in the list has no type, which Kafka Connect does not accept", "remove it from the list")
		default:
			r.verdicts[s] = same("the outbox router and any other transforms")
		}
	}
	if len(routers) == 1 {
		for i, alias := range aliases {
			if i != routers[0] && r.set("transforms."+alias+".type") {
				r.transform(alias, i < routers[0])
			}
		}
	}
	for _, s := range r.connector.order {
		r.transformKey(s, aliases)
	}
	r.predicates(aliases)
}

func noRouter() verdict {
	return refused("there is no outbox router among the transforms: the records would be change events",
		"use a connector with a transform of type "+routerClass)
}

func decideNoTransforms(*reading, *setting) verdict { return noRouter() }

// transform reads one beside the router.
func (r *reading) transform(alias string, before bool) {
	prefix := "transforms." + alias + "."
	typ := r.connector.byKey[prefix+"type"]
	c := transform.Config{Alias: alias, Class: strings.TrimSpace(typ.value), Options: r.options(prefix)}
	c.Predicate = r.predicate(prefix)
	if short(c.Class) == "ActivateTracingSpan" {
		r.verdicts[typ] = same("does not change the router's records")
		if before {
			r.verdicts[typ] = r.decideTracing(prefix)
		}
		return
	}
	if r.postpone(prefix) || c.Predicate != nil && r.postpone(r.predicatePrefix(prefix)) {
		r.verdicts[typ] = same("behaves as in Kafka Connect")
		return
	}
	list, build := &r.spec.Router.After, transform.New
	if before {
		list, build = &r.spec.Router.Before, transform.NewEarly
	}
	if _, err := build([]transform.Config{c}, transform.Options{OldDeletes: !r.version.atLeast(3, 2), OtherTables: r.set(r.aliasPrefix() + "predicate")}); err != nil {
		r.refuseOption(err, prefix, typ)
		return
	}
	r.verdicts[typ] = same("behaves as in Kafka Connect")
	*list = append(*list, c)
}

// postpone finds the options of a transform that are known only where walpost runs. Their verdict
// says so.
func (r *reading) postpone(prefix string) (found bool) {
	for _, s := range r.connector.order {
		if strings.HasPrefix(s.key, prefix) && s.unresolved != nil {
			r.verdicts[s], found = later(s.unresolved), true
		}
	}
	return found
}

// front looks at what stands in front of the router, for tables that are named literally;
// others are looked at at the start.
func (r *reading) front() {
	if slices.ContainsFunc(r.connector.order, func(s *setting) bool { return strings.HasPrefix(s.key, "predicates.") && s.unresolved != nil }) {
		if len(literalTables(r.spec.TableInclude)) != 1 {
			r.besideSnapshot(nil)
		}
		return
	}
	front, err := router.NewPreRouter(&r.spec.Router)
	if err != nil {
		return // said already
	}
	tables := r.inSchemas(literalTables(r.spec.TableInclude))
	var raw []string // those that the predicate leaves out
	for _, table := range tables {
		schema, name, _ := strings.Cut(table, ".")
		fate, _ := front.Look(schema, name, nil)
		if fate == router.Spoiled {
			r.revise(r.connector.byKey["transforms"], refused("a transform changes rows of "+table+": "+transform.Spoils, transform.Unspoil))
			return
		}
		if fate == router.Raw {
			raw = append(raw, table)
		}
	}
	unrouted := len(tables) > 0 && len(raw) == len(tables)
	if r.spec.Router.Predicate != nil && !unrouted && (len(tables) == 0 || len(raw) > 0) {
		r.besideSnapshot(raw)
	}
	if s := r.connector.byKey[r.aliasPrefix()+"predicate"]; unrouted && s != nil && s.unresolved == nil {
		schema, name, _ := strings.Cut(tables[0], ".")
		v := misspelt("it excludes every captured table, so their changes are published as change records, not as outbox events",
			"change its pattern to match "+r.spec.Router.TableTopic(schema, name)+" in full")
		v.decision = Honoured
		r.revise(s, v)
	}
}

// options are the keys after a prefix.
func (r *reading) options(prefix string) map[string]string {
	options := map[string]string{}
	for _, s := range r.connector.order {
		option, ok := strings.CutPrefix(s.key, prefix)
		if ok && s.overridden == "" && s.aside.decision == "" && !slices.Contains([]string{"type", "predicate", "negate"}, option) {
			options[option] = s.value
		}
	}
	return options
}

// predicate reads that of a transform; nil: it has none, or it is refused.
func (r *reading) predicate(prefix string) *transform.Predicate {
	use := r.connector.byKey[prefix+"predicate"]
	negate := r.connector.byKey[prefix+"negate"]
	if use == nil {
		if negate != nil {
			r.verdicts[negate] = refused("set without a predicate, which Kafka Connect does not accept", "remove it, or name the predicate")
		}
		return nil
	}
	p := &transform.Predicate{}
	if negate != nil {
		var hint string
		if p.Negate, hint = parseBool(negate); hint != "" {
			r.verdicts[negate] = malformed(negate, hint)
		} else {
			r.verdicts[negate] = same(map[bool]string{true: "the predicate is negated", false: "the predicate is not negated"}[p.Negate])
		}
	}
	alias, of := strings.TrimSpace(use.value), r.predicatePrefix(prefix)
	typ := r.connector.byKey[of+"type"]
	if !slices.Contains(splitList(r.value("predicates", "")), alias) || typ == nil {
		r.verdicts[use] = refused("not listed in predicates, so Kafka Connect rejects it", "add it to predicates, with "+of+"type")
		return nil
	}
	r.verdicts[use] = same("the transform applies to records that the predicate selects")
	p.Class, p.Options = strings.TrimSpace(typ.value), r.options(of)
	if r.postpone(of) {
		return p
	}
	if _, err := transform.NewPredicate(p); err != nil {
		r.refuseOption(err, of, typ)
		return nil
	}
	return p
}

// predicatePrefix begins the keys of the predicate that a transform names.
func (r *reading) predicatePrefix(prefix string) string {
	return "predicates." + r.value(prefix+"predicate", "") + "."
}

// transformKey decides about the options of transforms that are not the router.
func (r *reading) transformKey(s *setting, aliases []string) {
	rest, ok := strings.CutPrefix(s.key, "transforms.")
	if _, done := r.verdicts[s]; !ok || done {
		return
	}
	alias, _, _ := strings.Cut(rest, ".")
	switch {
	case r.alias != "" && strings.HasPrefix(s.key, r.aliasPrefix()):
	case slices.Contains(aliases, alias):
		r.verdicts[s] = r.option(s, "transform", alias)
	default:
		r.verdicts[s] = ignored("no transform in transforms is called " + alias + ", so it has no effect")
	}
}

// predicates decides about the keys of predicates, after the transforms that use
// them.
func (r *reading) predicates(aliases []string) {
	if r.alias != "" {
		r.spec.Router.Predicate = r.predicate(r.aliasPrefix())
	}
	used := map[string]bool{}
	for _, alias := range aliases {
		used[r.value("transforms."+alias+".predicate", "")] = true
	}
	for _, s := range r.connector.order {
		rest, ok := strings.CutPrefix(s.key, "predicates")
		if _, done := r.verdicts[s]; !ok || done {
			continue
		}
		alias, _, _ := strings.Cut(strings.TrimPrefix(rest, "."), ".")
		switch {
		case rest == "":
			r.verdicts[s] = same("the declared predicates")
		case used[alias]:
			r.verdicts[s] = r.option(s, "predicate", alias)
		default:
			r.verdicts[s] = ignored("no transform uses this predicate")
		}
	}
}

// option decides about an option of a transform beside the router, or of a predicate.
func (r *reading) option(s *setting, kind, alias string) verdict {
	prefix := kind + "s." + alias + "."
	option, typ := strings.TrimPrefix(s.key, prefix), r.connector.byKey[prefix+"type"]
	v := same("an option of " + kind + " " + alias)
	if typ == nil || r.verdicts[typ].decision == Refused || slices.Contains([]string{"type", "predicate", "negate"}, option) {
		return v
	}
	const deletes = "delete.tombstone.handling.mode"
	names, known := transform.OptionNames(strings.TrimSpace(typ.value))
	who := "the " + kind + " has no such option, so it has no effect"
	switch {
	case !known, slices.Contains(names, option):
		return v
	case slices.Contains(names, deletes) && slices.Contains([]string{"drop.tombstones", "delete.handling.mode"}, option):
		switch {
		case !r.version.atLeast(3, 2):
			return v
		case r.set(prefix + deletes):
			return r.laterOption(true, deletes+" controls how deletes are handled", "")
		}
		return r.laterOption(false, "a delete becomes a tombstone, and the following tombstone is dropped",
			"use "+deletes+", which replaced it, or set debezium.version to 3.1 if you run that version")
	case comment.MatchString(option):
		return ignored("a comment")
	}
	if found, ok := r.closest(option, names); ok {
		return misspelt(who, fmt.Sprintf("did you mean %q?", strings.TrimSuffix(s.written, option)+found))
	}
	return ignored(who)
}

// predicateSet says that the router has a predicate.
func (r *reading) predicateSet() bool { return r.spec.Router.Predicate != nil }

// reshaped says that a transform after the router can turn a struct into
// something else.
func (r *reading) reshaped() bool {
	return slices.ContainsFunc(r.spec.Router.After, func(c transform.Config) bool { return strings.HasSuffix(c.Class, "$Value") })
}

// refuseOption refuses the option below prefix that err names, or else the class in typ.
func (r *reading) refuseOption(err error, prefix string, typ *setting) {
	fault := &transform.Error{Err: problem.New(err.Error(), problem.HintOr(err, ""))}
	_ = errors.As(err, &fault)
	r.verdicts[cmp.Or(r.connector.byKey[prefix+fault.Option], typ)] = refused(fault.Error(), problem.Hint(fault))
}
