package page

import (
	"fmt"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

// document is the whole page. Text and attribute values are escaped; only the embedded style sheet and script are raw.
func (v *view) document() g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.TitleEl(scrubbed(v.Verdict.Text)),
			h.Link(h.Rel("icon"), h.Href("data:,")),
			h.NoScript(h.Meta(g.Attr("http-equiv", "refresh"), h.Content("10"))),
			h.StyleEl(g.Raw(style)),
		),
		h.Body(
			h.Main(
				h.P(h.ID("stale"), h.Role("alert"), g.Textf("This page is stale: it has not been updated since %s UTC.", utc(v.At))),
				v.verdict(),
				g.If(v.Unreachable, h.P(h.Class("notice"),
					g.Text("PostgreSQL could not be queried, so what this page shows of the slot, quarantine and gaps is stale or absent."))),
				v.flow(),
				g.If(len(v.Findings) > 0, h.Section(h.ID("findings"), h.Class("card"), h.H2(g.Text("Findings")), h.Ul(g.Map(v.Findings, v.finding)))),
				h.Section(h.Class("three"), g.Map(v.Charts, chart.card), v.Retained.card()),
				h.Section(h.Class("two"),
					card("quarantine", "Quarantine", v.quarantine()),
					card("gaps", "Gaps", v.gaps()),
					card("instances", "Instances", v.instances()),
					card("timeline", "Timeline (UTC)", h.Table(g.Map(v.Timeline, entry.row))),
				),
				v.footer(),
			),
			h.Script(g.Raw(script)),
		),
	))
}

func (v *view) verdict() g.Node {
	answers := g.Group{term("Missing events", scrubbed(v.Missing)), term("WAL limit", scrubbed(v.WAL))}
	if len(v.Findings) > 0 && v.Findings[0].Next != nil {
		f := v.Findings[0]
		answers = append(answers, term("Next", v.hint(f.Next), aside(g.Text("as "+f.Role))))
	}
	if m := v.Maintenance; m != nil {
		answers = append(answers, term("Maintenance", g.Textf("until %s UTC: ", utc(m.Until)), scrubbed(m.Reason)))
	}
	return h.Section(h.ID("verdict"), h.Class(string(v.Verdict.Severity)), h.Data("code", v.Verdict.Code.String()),
		h.Span(h.Class("mark"), h.Aria("hidden", "true")),
		h.H1(h.Strong(g.Text(v.Verdict.Headline+":")), g.Text(" "), h.Span(scrubbed(v.Verdict.Cause))),
		h.Dl(answers),
	)
}

func (v *view) flow() g.Node {
	relay := "walpost"
	if v.Name != relay {
		relay += " · " + v.Name
	}
	var nodes g.Group
	for i, part := range v.Parts {
		title, rate := "Kafka", v.Published
		switch i {
		case 0:
			title = "PostgreSQL"
		case 1:
			title, rate = relay, v.Received
		}
		nodes = append(nodes,
			g.If(i > 0, h.Div(h.Class("arrow"), g.Text(rate))),
			h.Div(h.Class("card "+string(part.Severity)),
				h.H2(g.Text(title)),
				h.P(h.Class("state"), dot(), labelled(part.State)),
				note(scrubbed(part.Detail)),
			),
		)
	}
	return h.Section(h.ID("flow"), h.Aria("label", "Flow of events"), nodes)
}

func (v *view) finding(f health.Finding) g.Node {
	return item(f.Severity,
		h.P(h.B(labelled(f.Code.String()), g.Text(":")), g.Text(" "), scrubbed(f.Text)),
		g.If(f.Hint.After(v.Findings[0].Next) != nil, h.P(h.Class("hint"), v.hint(f.Hint))),
	)
}

func (c chart) card() g.Node {
	return h.Div(h.Class("card"),
		h.H2(g.Text(c.Title+" of this instance")),
		h.P(h.Class("figure"), g.Text(c.Now)),
		graphic("chart", chartWidth, chartHeight, c.Title+", peak "+c.Peak,
			g.El("path", h.Class("area"), g.Attr("d", c.Area)),
			g.El("path", h.Class("line"), g.Attr("d", c.Line)),
		),
		h.P(h.Class("axis dim"), h.Span(g.Text(c.Window)), g.If(c.Line != "", h.Span(g.Text("peak "+c.Peak))), h.Span(g.Text("now"))),
	)
}

func (r retained) card() g.Node {
	var limit g.Node
	if r.Percent != "" {
		limit = g.Group{
			graphic("bar", 100, 1, r.Percent+" % of the limit", g.El("rect", h.Width(r.Percent), h.Height("1"))),
			note(g.Text(r.Percent + " % used; " + r.Limit)),
		}
	} else if r.Severity != "" {
		limit = note(g.Text("No limit is known. Set "), h.Code(g.Text("max_slot_wal_keep_size")), g.Text(" or "), h.Code(g.Text("guard.wal_budget")), g.Text("."))
	}
	return h.Div(h.ID("wal"), h.Class("card "+string(r.Severity)), h.H2(g.Text("Retained WAL")), h.P(h.Class("figure"), g.Text(r.Size)), limit)
}

func (v *view) quarantine() g.Node {
	q := v.Quarantine
	switch {
	case q == nil && (v.Unreachable || v.Outdated):
		return note(g.Text("Unknown."))
	case q == nil:
		return note(g.Text("Empty."))
	}
	return g.Group{
		h.Table(
			h.Tr(h.Th(g.Text("Topic and reason")), h.Th(h.Class("number"), g.Text("Events")), h.Th(g.Text("Since (UTC)"))),
			g.Map(q.Reasons, func(r checkpoint.QuarantineReason) g.Node {
				return h.Tr(
					h.Td(scrubbed(r.Topic), h.Br(), h.Code(scrubbed(r.Reason))),
					h.Td(h.Class("number"), g.Textf("%d", r.Events)),
					h.Td(h.Class("when"), g.Text(utc(r.Oldest))),
				)
			}),
		),
		note(g.Textf("%d in total; %d blocked by an earlier event of their key.", q.Events, q.Behind)),
	}
}

func (v *view) gaps() g.Node {
	switch {
	case len(v.Gaps) == 0 && (v.Unreachable || v.Outdated):
		return note(g.Text("Unknown."))
	case len(v.Gaps) == 0:
		return note(g.Text("None detected."))
	}
	return h.Ul(g.Map(v.Gaps, func(open gap) g.Node {
		return item(health.Fail, h.P(g.Textf("Gap %d: ", open.ID), labelled(open.Reason)), note(scrubbed(open.Extent)))
	}))
}

func (v *view) instances() g.Node {
	if len(v.Instances) == 0 {
		return h.Table(h.Tr(h.Td(h.Class("dim"), g.Text("No relay is connected to PostgreSQL."))))
	}
	return h.Table(g.Map(v.Instances, func(i diagnose.Replica) g.Node {
		return h.Tr(
			h.Td(h.Code(scrubbed(i.ID)), g.If(i.Host != "", h.Div(scrubbed(i.Host)))),
			h.Td(g.Text(i.Role), g.If(i.Local, aside(g.Text("(this one)")))),
			h.Td(h.Class("dim"), g.Text(i.Address)),
		)
	}))
}

func (e entry) row() g.Node {
	what := h.Code(scrubbed(e.What))
	if e.Severity != "" {
		what = g.Group{dot(), labelled(e.What)}
	}
	return h.Tr(h.Class(string(e.Severity)),
		h.Td(h.Class("when dim"), g.Text(utc(e.At))),
		h.Td(what, g.If(e.Detail != "", aside(g.Text("· "), scrubbed(e.Detail)))),
	)
}

func (v *view) footer() g.Node {
	link := func(path string) g.Node { return h.A(h.Href(path), g.Text(path)) }
	return h.Footer(h.Class("dim"),
		h.Span(g.Textf("walpost %s · ", v.Version), h.B(g.Text(v.Name)), g.Textf(" · as of %s UTC", utc(v.At))),
		h.Span(link("status.json"), g.Text(" · "), link("readyz"), g.Text(" · "), link("metrics")),
	)
}

// scrubbed shows text that others wrote, without secrets and of bounded length.
func scrubbed(s string) g.Node { return g.Text(cli.Cut(logging.Scrub(s))) }

// labelled shows a code's label. If the two differ, the code is the tooltip.
func labelled(code string) g.Node {
	code = cli.Cut(logging.Scrub(code))
	text := health.Label(code)
	if text == code {
		return g.Text(code)
	}
	return h.Span(h.Title("Code: "+code), g.Text(text))
}

// hint shows a remedy with its commands as code, without their quotes. It is plain text if it had to be masked or cut.
func (v *view) hint(r *problem.Remedy) g.Node {
	r = r.With(v.flags)
	if shown := cli.Cut(logging.Scrub(r.String())); shown != r.String() {
		r = problem.Plain(shown)
	}
	parts := r.Export().Remedy("").Text() // with adjacent words joined
	parts = slices.DeleteFunc(parts, func(p problem.Part) bool { return p.String() == "" })
	var nodes g.Group
	for i, part := range parts {
		if part.Code {
			nodes = append(nodes, command(part.String()))
			continue
		}
		if i > 0 && parts[i-1].Code {
			part.Words = strings.TrimPrefix(part.Words, `"`)
		}
		if i+1 < len(parts) && parts[i+1].Code {
			part.Words = strings.TrimSuffix(part.Words, `"`)
		}
		nodes = append(nodes, g.Text(part.Words))
	}
	return nodes
}

// command shows a command line that wraps between its words, and not at their hyphens.
func command(line string) g.Node {
	var words g.Group
	for i, word := range strings.Split(line, " ") {
		node := g.Text(word)
		if strings.Contains(word, "-") {
			node = h.Span(node)
		}
		words = append(words, g.If(i > 0, g.Text(" ")), node)
	}
	return h.Code(words)
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) }

func card(id, title string, content g.Node) g.Node {
	return h.Div(h.ID(id), h.Class("card"), h.H2(g.Text(title)), content)
}

func term(name string, value ...g.Node) g.Node { return g.Group{h.Dt(g.Text(name)), h.Dd(value...)} }

func item(severity health.Severity, content ...g.Node) g.Node {
	return h.Li(h.Class(string(severity)), dot(), h.Div(content...))
}

func dot() g.Node { return h.I(h.Class("dot")) }

// note is a dim paragraph.
func note(content ...g.Node) g.Node { return h.P(h.Class("dim"), g.Group(content)) }

// aside is a dim remark that follows other text.
func aside(content ...g.Node) g.Node {
	return g.Group{g.Text(" "), h.Span(h.Class("dim"), g.Group(content))}
}

// graphic is an SVG image that stretches to its box.
func graphic(class string, width, height int, label string, shapes ...g.Node) g.Node {
	return h.SVG(h.Class(class), g.Attr("viewBox", fmt.Sprintf("0 0 %d %d", width, height)), g.Attr("preserveAspectRatio", "none"),
		h.Role("img"), h.Aria("label", label), g.Group(shapes))
}
