// Command generate prints the Grafana dashboard. It is a module outside go.work, so that nothing else
// depends on Grafana's SDK. TestGenerated in package deploy runs it.
package main

import (
	"encoding/json"
	"log"
	"os"
	"regexp"

	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

var datasource = common.DataSourceRef{Type: new("prometheus"), Uid: new("${datasource}")}

func main() {
	// Unlike its successor, the classic model can be imported into every Grafana version.
	//nolint:staticcheck // The successor writes schema version 2, which older versions of Grafana cannot import.
	board := dashboard.NewDashboardBuilder("walpost").
		Uid("walpost").
		Description("All relays, and the details of one slot. Run walpost status for the cause of a problem and the next command.").
		Tags([]string{"walpost", "postgresql", "kafka"}).
		Time("now-3h", "now").
		Refresh("30s").
		Tooltip(dashboard.DashboardCursorSyncCrosshair).
		WithVariable(dashboard.NewDatasourceVariableBuilder("datasource").Label("Data source").Type("prometheus")).
		WithVariable(variable("job", "Job", `label_values(walpost_build_info, job)`)).
		WithVariable(variable("slot", "Slot", `label_values(walpost_build_info{job="$job"}, slot)`))

	var id uint32
	next := func() uint32 { id++; return id }
	board.WithPanel(relaysTable().Id(next()))
	board.WithRow(dashboard.NewRowBuilder("Overview").Id(next()))
	for _, t := range tiles {
		board.WithPanel(t.panel().Id(next()))
	}
	for _, r := range rows {
		board.WithRow(dashboard.NewRowBuilder(r.title).Id(next()))
		for _, g := range r.graphs {
			board.WithPanel(g.panel().Id(next()).Span(uint32(24 / len(r.graphs))))
		}
	}

	built, err := board.Build()
	if err != nil {
		log.Fatal(err)
	}
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	if err := out.Encode(built); err != nil {
		log.Fatal(err)
	}
}

func variable(name, label, query string) *dashboard.QueryVariableBuilder {
	return dashboard.NewQueryVariableBuilder(name).Label(label).Datasource(datasource).
		Query(dashboard.StringOrMap{String: &query}).
		Refresh(dashboard.VariableRefreshOnTimeRangeChanged).
		Sort(dashboard.VariableSortAlphabeticalAsc)
}

var metric = regexp.MustCompile(`(walpost_\w+)(?:\{([^}]*)\})?`)

// target restricts each metric of the query to the selected database.
func (q query) target(index int) *prometheus.DataqueryBuilder {
	expr := metric.ReplaceAllStringFunc(q.expr, func(selector string) string {
		parts := metric.FindStringSubmatch(selector)
		matchers := `job="$job", slot="$slot"`
		if parts[2] != "" {
			matchers += ", " + parts[2]
		}
		return parts[1] + "{" + matchers + "}"
	})
	return prometheus.NewDataqueryBuilder().Datasource(datasource).RefId(string(rune('A' + index))).Expr(expr).LegendFormat(q.legend)
}

// styles returns the thresholds that color a value, and the words that replace it.
func (t tile) styles() ([]dashboard.Threshold, *dashboard.ValueMap) {
	// The base color is also that of a tile without data, so it is neutral.
	steps := []dashboard.Threshold{{Color: "text"}}
	words := dashboard.NewValueMap()
	for _, l := range t.levels {
		steps = append(steps, dashboard.Threshold{Value: &l.from, Color: l.color})
		if l.word != "" {
			words.Options[l.key()] = dashboard.ValueMappingResult{Text: &l.word, Color: &l.color}
		}
	}
	return steps, words
}

func (t tile) panel() *stat.PanelBuilder {
	steps, words := t.styles()
	p := stat.NewPanelBuilder().Title(t.title).Description(t.help).Datasource(datasource).Span(6).Height(3).
		Unit(t.unit).NoValue("–").
		Orientation(common.VizOrientationAuto).
		GraphMode(common.BigValueGraphModeNone).
		ColorMode(common.BigValueColorModeValue).
		ColorScheme(dashboard.NewFieldColorBuilder().Mode(dashboard.FieldColorModeIdThresholds)).
		ReduceOptions(common.NewReduceDataOptionsBuilder().Calcs([]string{"lastNotNull"})).
		Thresholds(dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps(steps)).
		WithTarget(t.query.target(0).Instant())
	if len(words.Options) > 0 {
		p.Mappings([]dashboard.ValueMapping{{ValueMap: words}})
	}
	if t.query.legend != "" {
		p.TextMode(common.BigValueTextModeName)
	}
	return p
}

// relaysTable has one row for each job and slot, whichever is selected.
func relaysTable() *table.PanelBuilder {
	p := table.NewPanelBuilder().Title("All relays").Datasource(datasource).Span(24).Height(6).NoValue("–").
		Description("Every slot, whichever is selected above. A slot whose relays have disappeared stays for a day.")
	titles := map[string]string{"job": "Job", "slot": "Slot"}
	for i, c := range columns {
		ref := string(rune('A' + i))
		titles["Value #"+ref] = c.title
		p.WithTarget(prometheus.NewDataqueryBuilder().Datasource(datasource).RefId(ref).Expr(c.query.expr).
			Instant().Format(prometheus.PromQueryFormatTable))
		steps, words := c.styles()
		p.OverrideByName(c.title, []dashboard.DynamicConfigValue{
			{Id: "unit", Value: c.unit},
			{Id: "thresholds", Value: dashboard.ThresholdsConfig{Mode: dashboard.ThresholdsModeAbsolute, Steps: steps}},
			{Id: "mappings", Value: []*dashboard.ValueMap{words}},
			{Id: "custom.cellOptions", Value: map[string]string{"type": "color-text"}},
		})
	}
	organize := map[string]any{"excludeByName": map[string]bool{"Time": true}, "renameByName": titles}
	return p.
		WithTransformation(dashboard.DataTransformerConfig{Id: "merge", Options: map[string]any{}}).
		WithTransformation(dashboard.DataTransformerConfig{Id: "organize", Options: organize})
}

func (g graph) panel() *timeseries.PanelBuilder {
	p := timeseries.NewPanelBuilder().Title(g.title).Description(g.help).Datasource(datasource).Height(8).
		Unit(g.unit).Min(0).FillOpacity(10).
		ColorScheme(dashboard.NewFieldColorBuilder().Mode(dashboard.FieldColorModeIdPaletteClassic)).
		Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom)).
		Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending))
	for i, q := range g.queries {
		p.WithTarget(q.target(i).Range())
	}
	return p
}
