package backfill

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// Verdict ends a backfill for some of its gaps. Either Proof or Doubt is set.
type Verdict struct {
	Gaps []checkpoint.Gap
	// Summary says what was published. It begins with stored.BackfillSummary, a stored format.
	Summary string
	Proof   string
	Doubt   *problem.Error
	// Unproven says that every row is published, and that Doubt is only why the delete counter proves nothing.
	Unproven bool
}

// ProvesAllTables reports whether the verdict is a proof that is not limited to some tables.
func (v Verdict) ProvesAllTables() bool {
	return v.Doubt == nil && slices.ContainsFunc(v.Gaps, func(g checkpoint.Gap) bool { return !isLimited(g) })
}

// Conclude decides for each gap whether the published rows were all that it can have had. declared is Evidence.Declared.
func (j *Job) Conclude(ctx context.Context, result Result, declared bool) (verdicts []Verdict, err error) {
	summary := stored.BackfillSummary(result.Published, result.Rows)
	if from := j.Wanted.From; !from.IsZero() {
		summary += " from " + from.UTC().Format(time.RFC3339) + " on (older rows are left out, as --from has said)"
	}
	parts := j.split()
	var now *count // read once, and only if it matters
	for i, part := range parts {
		doubt, err := part.outOfReach(ctx)
		if err != nil {
			return nil, err
		}
		evidence := Evidence{Tables: part.tables, WasPublished: part.WasPublished(), FromDump: part.fromDump(), Declared: declared}
		if doubt == nil && !evidence.truncated() {
			if now == nil {
				now = new(count)
				if *now, err = j.readCount(ctx, parts[i:], declared); err != nil {
					return nil, err
				}
			}
			evidence.Counter = now.counterOf(part.Plan)
		}
		v := evidence.Judge()
		if doubt == nil && (v.Doubt == nil || v.Unproven) && j.Wanted.From.IsZero() {
			doubt = j.topicsWithoutRows(result)
		}
		if doubt != nil {
			v = Verdict{Doubt: doubt}
		}
		v.Gaps = part.Gaps
		v.Summary = summary
		verdicts = append(verdicts, v)
	}
	return verdicts, nil
}

// split returns the parts of the job that are judged separately: each gap that is limited to some tables, and the others together.
func (j *Job) split() (parts []*Job) {
	rest := *j
	rest.Gaps = nil
	for _, gap := range j.Gaps {
		if !isLimited(gap) || j.fromDump() {
			rest.Gaps = append(rest.Gaps, gap)
			continue
		}
		part := *j
		part.Gaps = []checkpoint.Gap{gap}
		part.Selection = selectTables(gap)
		for _, table := range gap.Tables {
			if parent := j.parents[table]; parent != "" {
				part.Tables[parent] = true
			}
		}
		part.tables = slices.DeleteFunc(slices.Clone(j.tables), func(t Table) bool { return !part.HasTable(t.def) })
		parts = append(parts, &part)
	}
	if len(rest.Gaps) > 0 {
		parts = append(parts, &rest)
	}
	return parts
}

// topicsWithoutRows is the doubt about topics that lost records and to which no row belongs, or nil.
func (j *Job) topicsWithoutRows(result Result) *problem.Error {
	without := maps.Clone(j.Topics)
	maps.DeleteFunc(without, func(topic string, _ bool) bool { return result.Topics[topic] })
	if len(without) == 0 {
		return nil
	}
	return &problem.Error{
		Text:     stored.NoRows + continuity.NameTopics(without) + " now, as after a change of the topic template: the events that Kafka has lost there are still missing",
		HintText: `"walpost verify --settle 0s" names them, and the replay that publishes them to the topics of now; after that, or if they are not wanted: "walpost recover --give-up REASON"`,
	}
}
