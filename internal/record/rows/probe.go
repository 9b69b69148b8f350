package rows

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/route"
)

// Probes routes an invented row of a configured table, without topics.map. While the mapping lists several names for
// a column, there is a probe for each, so that a rename is no change. A table that does not fit has none.
func Probes(cfg *config.Config, rel *decoder.Relation) (probes []route.Probe) {
	mapper, err := MapperOf(cfg, rel.Namespace, rel.Name)
	if err != nil {
		return nil
	}
	router, err := route.New(route.Options{Topic: cfg.Topic, Allow: cfg.Topics.Allow})
	if err != nil {
		return nil
	}
	plan, err := route.NewRows(mapper, router).Compile(context.Background(), rel, 0)
	if err != nil {
		return nil
	}
	t, _ := cfg.Postgres.Table(rel.Namespace, rel.Name)
	mapped := []string{t.Columns.AggregateType, t.Columns.AggregateID, t.Columns.Type}
	for _, h := range t.Headers {
		mapped = append(mapped, h.Column)
	}
	for turn, turns := 0, 1; turn < turns; turn++ {
		names := map[string]string{}
		for _, column := range mapped {
			all := strings.Split(column, "\n")
			turns = max(turns, len(all))
			for _, name := range all {
				names[name] = all[turn%len(all)]
			}
		}
		p := route.ProbeRow(plan.(route.PlacedPlan), rel, names, nil)
		p.Topic = cmp.Or(p.Topic, cfg.Topic) // the template needs a header that only some rows have
		p.Partition = t.Columns.Partition
		probes = append(probes, p)
	}
	return slices.Compact(probes)
}
