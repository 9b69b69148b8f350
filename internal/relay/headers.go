package relay

import (
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/route"
)

// warnOfHeaders tells when a column is gone that gives a header. The events flow on: a header is optional
// unless the configuration requires it.
func (p *pump) warnOfHeaders(rel *decoder.Relation, table int, plan route.Plan) {
	if absent := route.AbsentHeaders(plan, p.lastPlans[table]); len(absent) > 0 {
		p.log.Warn("events come without headers whose columns the table lacks", zap.String("table", rel.Namespace+"."+rel.Name), zap.Strings("headers", absent),
			zap.String("hint", "if a column was renamed, give both names in the headers of the table: {column: [new, old], name: HEADER}; with required: true, no event is published without it"))
	}
	if p.lastPlans == nil {
		p.lastPlans = make(map[int]route.Plan)
	}
	p.lastPlans[table] = plan
}
