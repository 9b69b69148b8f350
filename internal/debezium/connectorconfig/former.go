package connectorconfig

import (
	"strings"
)

// former is a key that Debezium 1.x had.
type former struct {
	now string // the key that took its place; "": none
	// only says that Debezium 1.9 did not know the new name beside it.
	only bool
}

// formerKeys are those of the connector.
var formerKeys = map[string]former{
	"database.server.name":      {now: "topic.prefix", only: true},
	"schema.whitelist":          {now: "schema.include.list"},
	"schema.blacklist":          {now: "schema.exclude.list"},
	"table.whitelist":           {now: "table.include.list"},
	"table.blacklist":           {now: "table.exclude.list"},
	"column.whitelist":          {now: "column.include.list"},
	"column.blacklist":          {now: "column.exclude.list"},
	"heartbeat.topics.prefix":   {now: "topic.heartbeat.prefix", only: true},
	"slot.drop_on_stop":         {now: "slot.drop.on.stop"},
	"toasted.value.placeholder": {now: "unavailable.value.placeholder"},
	"sanitize.field.names":      {now: fieldNames, only: true},
	"truncate.handling.mode":    {},
	"snapshot.custom.class":     {},
	"topic.selection.strategy":  {},
	"source.struct.version":     {},
	"transaction.topic":         {now: "topic.transaction"},
	"database.whitelist":        {},
	"database.blacklist":        {},
}

// formerRouterOptions are those of the router.
var formerRouterOptions = map[string]former{
	"debezium.op.invalid.behavior": {now: "table.op.invalid.behavior"},
}

// payloadID gave the key of rows without one, up to Debezium 1.9.
const payloadID = "table.field.event.payload.id"

// formerOf finds what a key of 1.x is called now, in full.
func formerOf(key string) (f former, ok bool) {
	if f, ok = formerKeys[key]; ok {
		return f, true
	}
	if rest, found := strings.CutPrefix(key, "transforms."); found {
		alias, option, _ := strings.Cut(rest, ".")
		if f, ok = formerRouterOptions[option]; ok && f.now != "" {
			f.now = "transforms." + alias + "." + f.now
		}
	}
	return f, ok
}

// chooseVersion finds out which Debezium the file was written for, if no option says
// it: no version since 2.0 starts without topic.prefix, and none before without
// database.server.name. None since 3.3 takes snapshot.mode=never.
func (r *reading) chooseVersion(list []*setting) {
	if r.opt.Version != "" {
		return
	}
	has := map[string]string{}
	for _, s := range list {
		if s.aside.decision == "" {
			has[s.key] = strings.TrimSpace(s.raw)
		}
	}
	_, server := has["database.server.name"]
	_, prefix := has["topic.prefix"]
	why, since := "", "2.0"
	switch {
	case server && !prefix:
		r.version, why = version{major: 1, minor: 9}, "the file has database.server.name and not topic.prefix"
	case strings.EqualFold(has["snapshot.mode"], "never"):
		r.version, why, since = version{major: 3, minor: 1}, "snapshot.mode is never", "3.3"
	default:
		return
	}
	r.guessed = advised("records match Debezium "+r.version.String()+", because "+why, "no version since "+since+" accepts this configuration",
		"set --debezium-version if consumers expect another version")
}

// translate gives the keys of Debezium 1.x their names of today where they are in
// force, and says so where they are not.
func (r *reading) translate(list []*setting) []*setting {
	r.chooseVersion(list)
	early := !r.version.atLeast(2, 0)
	has := map[string]*setting{}
	for _, s := range list {
		has[s.key] = s
	}
	var last []*setting // settings with an old name that count in place of the new one
	for _, s := range list {
		f, ok := formerOf(s.key)
		if !ok {
			continue
		}
		now := has[f.now]
		switch {
		case early && f.now == "":
			s.aside = ignored("does not affect the records")
		case early && now != nil && f.only:
			now.aside = ignored("Debezium " + r.version.String() + " does not recognize this key, and uses " + s.written)
			last = append(last, s)
		case now != nil:
			s.aside = ignored("the Debezium 1.x name of " + now.written + ", which is also set and takes precedence")
		case early:
			last = append(last, s)
		case f.now == "":
			s.aside = ignored("only Debezium 1.x had this key; later versions ignore it")
		default:
			s.aside = misspelt("only Debezium 1.x had this key; later versions ignore it", "use "+r.writtenAs(f.now)+" instead")
		}
	}
	for _, s := range last {
		f, _ := formerOf(s.key)
		s.key = f.now
	}
	return list
}
