package connectorconfig

import "strings"

const routedRegex = "(?<routedByValue>.*)"

// routerRules are the router's options, after transforms.<alias>.
func routerRules() []rule {
	column := func(option, def, does string, put func(r *reading, v string)) rule {
		return rule{key: option, def: def, decide: func(r *reading, s *setting) verdict {
			v := strings.TrimSpace(s.value)
			if v == "" {
				return malformed(s, "use a column's name, or remove the key")
			}
			put(r, v)
			return same(does)
		}}
	}
	return []rule{
		{key: "type", decide: text("the outbox router", func(*reading, string) {})},
		{key: "table.op.invalid.behavior", def: "warn", decide: oneOf([]string{"warn", "error", "fatal"},
			"handling of updated rows", func(r *reading, v string) { r.spec.Router.OpInvalid = v })},
		column("table.field.event.id", "id", "column for the id header", func(r *reading, v string) { r.spec.Router.FieldEventID = v }),
		{key: "table.field.event.key", def: "aggregateid", decide: decideKey},
		{key: payloadID, decide: decidePayloadID},
		{key: "table.field.event.type", decide: ignore("the router never reads this column; place it with table.fields.additional.placement if it should be a header")},
		column("table.field.event.payload", "payload", "column for the record value", func(r *reading, v string) { r.spec.Router.FieldEventPayload = v }),
		{key: "table.field.event.timestamp", decide: func(r *reading, s *setting) verdict {
			r.spec.Router.FieldEventTimestamp = strings.TrimSpace(s.value)
			if r.server {
				return noted("Debezium Server does not forward timestamps: the column is validated, but records carry the producer's time", "")
			}
			return same("column for the record timestamp")
		}},
		{key: "table.field.event.schema.version", decide: text("column for the envelope schema's version", func(r *reading, v string) { r.spec.Router.FieldEventSchemaVersion = v })},
		{key: "table.fields.additional.placement", decide: decidePlacement},
		{key: "table.field.additional.missing", decide: decideMissing},
		{key: "table.fields.additional.error.on.missing", decide: decideErrorOnMissing},
		{key: "table.expand.json.payload", def: "false", decide: decideExpand},
		{key: "table.json.payload.null.behavior", def: "ignore", decide: decideNull},
		{key: "table.json.payload.empty.array.behavior", def: "ignore", decide: decideEmptyArray},
		column("route.by.field", "aggregatetype", "column that selects the topic", func(r *reading, v string) { r.spec.Router.RouteByField = v }),
		{key: "route.topic.regex", def: routedRegex, decide: decideTopicRegex},
		{key: "route.topic.replacement", def: "outbox.event.${routedByValue}", decide: decideReplacement},
		{key: "route.tombstone.on.empty.payload", def: "false", decide: boolean("an empty payload becomes a tombstone", "an empty payload is not converted to a tombstone", func(r *reading, v bool) { r.spec.Router.TombstoneEmpty = v })},
		{key: "tracing.*", decide: func(r *reading, _ *setting) verdict { return r.decideTracing(r.aliasPrefix()) }},
		{key: "field.name.adjustment.mode", decide: func(r *reading, s *setting) verdict {
			if strings.EqualFold(strings.TrimSpace(s.value), "none") {
				return moot("the default value has no effect")
			}
			if !strings.EqualFold(r.routerValue("table.expand.json.payload", "false"), "true") {
				return ignored("applies only with table.expand.json.payload")
			}
			return refused("Debezium loses the value of any field that this option renames", "remove it")
		}},
	}
}

func decideKey(r *reading, s *setting) verdict {
	early := !r.version.atLeast(2, 0)
	v := strings.TrimSpace(s.value)
	switch {
	case v == "":
		return malformed(s, "use a column's name, or remove the key")
	case early && !s.set:
		return verdict{} // the column of table.field.event.payload.id
	}
	r.spec.Router.FieldEventKey = v
	return same("column for the record key")
}

// decidePayloadID: it gave the key up to Debezium 1.9.
func decidePayloadID(r *reading, s *setting) verdict {
	v := strings.TrimSpace(s.value)
	if r.version.atLeast(2, 0) {
		return r.laterOption(v == r.routerValue("table.field.event.key", "aggregateid"), "table.field.event.key selects the key column",
			"use table.field.event.key="+v+" to make that column the key")
	}
	r.spec.Router.FieldEventPayloadID = v
	return same("fallback column for the record key if table.field.event.key yields none")
}

func decideMissing(r *reading, s *setting) verdict {
	v := strings.ToLower(strings.TrimSpace(s.value))
	switch {
	case !r.version.atLeast(3, 6):
		return r.laterOption(v == "error", "a missing column is an error", "use table.fields.additional.error.on.missing=false (2.5 to 3.5), or set debezium.version")
	case v != "error" && v != "ignore":
		return malformed(s, "use error or ignore")
	}
	r.spec.Router.MissingIgnored = v == "ignore"
	return same("handling of a missing additional column")
}

func decideErrorOnMissing(r *reading, s *setting) verdict {
	if !r.version.atLeast(2, 5) || r.version.atLeast(3, 6) {
		return r.laterOption(strings.EqualFold(strings.TrimSpace(s.value), "true"), "a missing column is an error",
			"use table.field.additional.missing=ignore, or set debezium.version to 3.5 if you run that version")
	}
	v, hint := parseBool(s)
	if hint != "" {
		return malformed(s, hint)
	}
	r.spec.Router.MissingIgnored = !v
	return same("handling of a missing additional column")
}

// laterOption is the verdict on an option of another version: it has no effect,
// which matters unless its value is what happens anyway.
func (r *reading) laterOption(harmless bool, happens, hint string) verdict {
	why := "Debezium " + r.version.String() + " does not recognize this option, so it has no effect: " + happens
	if harmless {
		return ignored(why)
	}
	return misspelt(why, hint)
}

func decideExpand(r *reading, s *setting) verdict {
	v := boolean("a JSON payload is expanded into a struct", "a JSON payload remains a string", func(r *reading, v bool) { r.spec.Router.ExpandJSON = v })(r, s)
	if v.severity == SeverityRefused || !r.spec.Router.ExpandJSON {
		return v
	}
	if bad := r.debugText("expanded JSON"); bad != nil {
		return *bad
	}
	if r.version.atLeast(3, 8) {
		return v
	}
	return noted(v.does, "if objects in an array have different fields, Debezium orders the fields by hash and walpost by first appearance")
}

func decideEmptyArray(r *reading, s *setting) verdict {
	if s.set && !r.version.atLeast(3, 7) {
		return r.laterOption(strings.EqualFold(strings.TrimSpace(s.value), "ignore"), "fields with an empty array are dropped", "set debezium.version to 3.7 if you run that version")
	}
	return oneOf([]string{"ignore", "optional_string"}, "handling of empty arrays with table.expand.json.payload",
		func(r *reading, v string) { r.spec.Router.JSONEmptyArray = v })(r, s)
}

// decideNull: the option came with 2.1.
func decideNull(r *reading, s *setting) verdict {
	if s.set && !r.version.atLeast(2, 1) {
		return r.laterOption(strings.EqualFold(strings.TrimSpace(s.value), "ignore"), "null fields are dropped", "set debezium.version to the version that you run")
	}
	return oneOf([]string{"ignore", "optional_bytes"}, "handling of null fields with table.expand.json.payload",
		func(r *reading, v string) { r.spec.Router.JSONNull = v })(r, s)
}

// debugText refuses a struct as value where the converter would print it as
// Java's debug text.
func (r *reading) debugText(what string) *verdict {
	if !isString(r.spec.Value) || r.opt.ReproduceDebugText || r.reshaped() {
		return nil
	}
	v := refused("StringConverter writes "+what+" as Java's debug text, Struct{…}, which no consumer can read",
		"use JsonConverter for the value; or set debezium.reproduce_debug_text if consumers rely on it")
	return &v
}
