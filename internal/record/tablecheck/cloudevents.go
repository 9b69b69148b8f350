package tablecheck

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/slot/catalog"
)

// cloudEventsWarnings reports what would make consumers of CloudEvents drop or reject a table's events.
func cloudEventsWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition, plan *event.Plan) (list []*problem.Error) {
	if !cfg.Records.CloudEvents {
		return nil
	}
	var ev event.Event
	var sampled, ambiguous bool
	var invalid string
	_ = SampleRows(ctx, conn, def, plan.Relation(), func(c *decoder.Change) { // without SELECT, the id's type decides
		if plan.Event(c, &ev) == nil {
			sampled = true
			ambiguous = ambiguous || plan.HasDefaultSource(&ev) && len(bytes.TrimLeft(ev.ID, "-0123456789")) == 0
			invalid = cmp.Or(invalid, ev.InvalidAttribute)
		}
	})
	if !sampled {
		ambiguous = slices.ContainsFunc(def.Columns, func(c catalog.Column) bool {
			return c.Name == plan.Columns().ID && slices.Contains(numberTypes, cmp.Or(c.BaseOID, c.TypeOID))
		})
	}
	if ambiguous && !plan.ConfiguresSource() {
		list = append(list, tableProblem(fmt.Sprintf("table %s has numbers as ids and the default ce_source: "+
			"another service with such a table sends the same source and ids, which consumers may drop as duplicates", def.Table),
			"name this service: set records.headers: {ce_source: /SERVICE/<table>}"))
	}
	if invalid != "" {
		list = append(list, AttributeWarning(def.String(), invalid))
	}
	return list
}

var numberTypes = []uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.NumericOID}

// AttributeWarning describes an event.Event's InvalidAttribute.
func AttributeWarning(table, header string) *problem.Error {
	return tableProblem(fmt.Sprintf("events of %s have the header %.100q, which is not a valid CloudEvents attribute: SDKs reject such records", table, header),
		"let the application use only a-z and 0-9 after ce_, as in ce_tenantid")
}
