package main

import (
	"fmt"
	"strings"
)

const kafkaTransforms = "org.apache.kafka.connect.transforms."

// literals of headers that are inserted.
var literals = []string{"shop", "1", "007", "-3.50", "1e3", "true", "False", "null", "", " padded ", "a b", "application/json", "2024-01-31", "10:20:30.400Z", "12345678901234567890", "3.14", "it's"}

// literal is one of them. StringConverter prints times in the zone of the JVM.
func (g *generated) literal(d dice) string {
	text := pick(d, literals...)
	if g.config["header.converter"] == stringConverter && strings.HasPrefix(text, "2024") || strings.HasPrefix(text, "10:") {
		return "shop"
	}
	return text
}

// member is a field of the value.
type member struct{ name, sql string }

// members are the fields that the value has, if it is an envelope.
func (g *generated) members() []member {
	var list []member
	for _, place := range g.places {
		parts := strings.Split(place, ":")
		if len(parts) < 2 || parts[1] != "envelope" {
			continue
		}
		alias := parts[0]
		if len(parts) == 3 {
			alias = parts[2]
		}
		for _, c := range g.columns {
			if c.name == parts[0] {
				list = append(list, member{alias, c.kind.sql})
			}
		}
	}
	return list
}

// chain puts transforms beside the router.
func (g *generated) chain(d dice) {
	if d.one(2) {
		return
	}
	names := []string{"outbox"}
	add := func(class string, options ...string) string {
		name := fmt.Sprintf("t%d", len(names))
		g.config["transforms."+name+".type"] = kafkaTransforms + class
		for i := 0; i < len(options); i += 2 {
			g.config["transforms."+name+"."+options[i]] = options[i+1]
		}
		return name
	}
	fields := g.members()
	for range 1 + d.IntN(4) {
		name := ""
		switch d.IntN(5) {
		case 0:
			name = add("InsertHeader", "header", pick(d, "source", "id", "content-type"), "value.literal", g.literal(d))
		case 1:
			name = add("DropHeaders", "headers", pick(d, "__debezium.context.taskId", "source,x1", "__debezium.context.connectorName,nope"))
		case 2:
			name = add("RegexRouter", "regex", pick(d, ".*", `outbox\.event\.(.*)`, "(?i).*o.*"), "replacement", pick(d, "one-topic", "again.$0"))
		default:
			if len(fields) == 0 {
				continue
			}
			name, fields = g.reshape(d, add, fields)
		}
		if d.one(4) && !strings.Contains(g.config["transforms."+name+".type"], "$") {
			g.config["transforms."+name+".predicate"] = "some"
			g.config["predicates"] = "some"
			g.config["predicates.some.type"] = kafkaTransforms + "predicates." + pick(d, "RecordIsTombstone", "TopicNameMatches")
			g.config["predicates.some.pattern"] = `.*(Order|User)`
			g.set(d, "transforms."+name+".negate", "", "true", "false")
		}
		names = append(names, name)
	}
	if d.one(4) {
		names = append([]string{add("InsertHeader", "header", "early", "value.literal", "yes")}, names...)
	}
	g.config["transforms"] = strings.Join(names, ",")
}

// reshape adds a transform that works on the fields of the value, and says which
// fields there are after it.
func (g *generated) reshape(d dice, add func(string, ...string) string, fields []member) (string, []member) {
	one := pick(d, fields...)
	without := func(name string) []member {
		var rest []member
		for _, f := range fields {
			if f.name != name {
				rest = append(rest, f)
			}
		}
		return rest
	}
	switch d.IntN(9) {
	case 0:
		return add("ReplaceField$Value", "exclude", one.name), without(one.name)
	case 1:
		return add("ReplaceField$Value", "renames", one.name+":renamed"), append(without(one.name), member{"renamed", one.sql})
	case 2:
		return add("HeaderFrom$Value", "fields", one.name, "headers", "moved", "operation", "move"), without(one.name)
	case 3:
		return add("HeaderFrom$Value", "fields", one.name, "headers", "copied", "operation", "copy", "replace.null.with.default", pick(d, "true", "false")), fields
	case 4:
		return add("InsertField$Value", "static.field", "inserted", "static.value", "x", "topic.field", "topic!"), without("inserted")
	case 5:
		return add("SetSchemaMetadata$Value", "schema.name", "com.shop.Event", "schema.version", "3"), fields
	case 6:
		if one.sql == "integer" || one.sql == "bigint" || one.sql == "smallint" || one.sql == "boolean" || one.sql == "real" || one.sql == "double precision" {
			return add("Cast$Value", "spec", one.name+":"+pick(d, "string", "int8", "int32", "int64", "float32", "float64", "boolean")), without(one.name)
		}
		if sql := g.columns[payloadColumn].kind.sql; !g.expanded && sql != "point" && sql != "text[]" { // structs and arrays cannot be cast
			return add("Cast$Value", "spec", "payload:string"), fields
		}
		fallthrough
	case 7:
		return add("Flatten$Value", "delimiter", "_"), nil
	default:
		return add("ExtractField$Value", "field", one.name), nil
	}
}
