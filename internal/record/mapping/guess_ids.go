package mapping

import (
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/config"
)

// guessID prefers what is known to be unique, and then UUIDs and the application's message ids, which a restore
// cannot repeat as it can a row counter.
func (g *guesser) guessID() {
	var best *Column
	most, reasons := 0, ""
	for _, c := range g.free {
		score := 0
		var why []string
		for _, sign := range []struct {
			is     bool
			weight int
			text   string
		}{{idRole.rank(c) >= 0, 4, "its name"}, {c.Unique, 4, "its unique index"}, {c.Counted, 1, "its default"}} {
			if sign.is {
				score, why = score+sign.weight, append(why, sign.text)
			}
		}
		if score == 0 || !c.is(idRole.kinds) {
			continue
		}
		if c.is(kindUUID) || c.isMessageID() {
			score += 2
		}
		if c.NotNull {
			score += 3
		}
		if score > most {
			best, most, reasons = c, score, strings.Join(why, " and ")
		}
	}
	if best != nil {
		g.assign("id", &g.Table.Columns.ID, best, reasons+"; it must differ for every event")
	}
}

// isMessageID reports whether a column is unique, is named like an event's id, and is not the row's own id or a counter.
func (c *Column) isMessageID() bool {
	counter := c.Counted && c.is(kindInteger)
	return c.Unique && idRole.rank(c) >= 0 && normalize(c.Name) != "id" && !counter
}

// guessKey chooses the record's key among the columns whose value several events can share.
func (g *guesser) guessKey() {
	key := keyRole.best(slices.DeleteFunc(slices.Clone(g.free), func(c *Column) bool { return c.Unique }))
	if key == nil {
		g.Why["aggregate_id"] = "no column looks like a key, so records have none and events have no order"
		return
	}
	g.assign("aggregate_id", &g.Table.Columns.AggregateID, key, "its name; the record's key, which orders events")
	g.Table.Columns.OptionalKey = !key.NotNull
	if !key.NotNull {
		g.Why["aggregate_id"] += "; rows with NULL get no key, and have no order"
	}
}

// reference matches a name that refers to something else, such as order_id or OrderId, but not paid.
var reference = regexp.MustCompile(`(?i:[_ -](id|uuid|guid|key|ref|no|number))$|[a-z0-9](Id|ID|Uuid|UUID|Guid|Key|Ref|No|Number)$`)

// nameKeyCandidates lists the columns that could be the missing key. Only the user knows which events need an order.
func (g *guesser) nameKeyCandidates() {
	var names []string
	for _, c := range g.free {
		if !c.Unique && !c.Counted && c.is(keyRole.kinds) && (c.is(kindUUID) || reference.MatchString(c.Name)) {
			names = append(names, config.YAMLText(c.Name))
		}
	}
	if g.Table.Columns.AggregateID == "" && len(names) > 0 {
		g.Why["aggregate_id"] = "not guessed, so records have no key and events have no order; candidates: " + strings.Join(names, ", ")
	}
}
