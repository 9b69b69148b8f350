package connectorconfig

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/router"
)

func decidePlacement(r *reading, s *setting) verdict {
	list, fault := router.ParsePlacements(s.value)
	if slices.ContainsFunc(list, func(p router.Placement) bool { return p.Column == "" || p.Alias == "" }) {
		fault = "an entry of " + quoted(strings.TrimSpace(s.value)) + " names no column"
	} else if name, twice := router.RepeatedField(list); twice {
		fault = "the envelope would have two fields named " + quoted(name) + ": Debezium starts, but fails on every row"
	}
	if fault != "" {
		return refused(fault, router.PlacementHint)
	}
	r.spec.Router.Placement, r.spec.Router.HasPlacement = s.value, true
	envelope := slices.ContainsFunc(list, func(p router.Placement) bool { return p.Place == router.InEnvelope })
	if envelope {
		if bad := r.debugText("an envelope"); bad != nil {
			return *bad
		}
	}
	if r.server && slices.ContainsFunc(list, func(p router.Placement) bool { return p.Place == router.AsPartition }) {
		return noted("places columns in headers and envelope fields; the partition placement has no effect, as in Debezium Server", "")
	}
	return same("maps columns to headers, envelope fields and the partition")
}

// usedColumns are those that the router reads.
func (r *reading) usedColumns() []string { return r.routerColumns(true) }

// routerColumns are those that the router names, with the placed ones or without.
func (r *reading) routerColumns(placed bool) []string {
	columns := []string{}
	add := func(name string) {
		if name != "" && !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
	}
	if r.alias == "" {
		return columns
	}
	add(r.routerValue("table.field.event.id", "id"))
	add(r.routerValue("table.field.event.key", "aggregateid"))
	add(r.routerValue("table.field.event.payload", "payload"))
	add(r.routerValue("route.by.field", "aggregatetype"))
	add(r.routerValue("table.field.event.timestamp", ""))
	add(r.routerValue("table.field.event.schema.version", ""))
	if placed {
		list, _ := router.ParsePlacements(r.routerValue("table.fields.additional.placement", ""))
		for _, p := range list {
			add(p.Column)
		}
	}
	return columns
}
