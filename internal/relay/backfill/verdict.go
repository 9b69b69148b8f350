package backfill

import (
	"context"
	"maps"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// Verdict ends a backfill. Either Proof or Doubt is set.
type Verdict struct {
	// Summary says what was published. It begins with stored.BackfillSummary, a stored format.
	Summary string
	Proof   string
	Doubt   *problem.Error
}

// Conclude decides whether the published rows were all that the gaps can have had.
func (j *Job) Conclude(ctx context.Context, result Result) (v Verdict, err error) {
	v.Summary = stored.BackfillSummary(result.Published, result.Rows)
	if from := j.Wanted.From; !from.IsZero() {
		v.Summary += " from " + from.UTC().Format(time.RFC3339) + " on (older rows are left out, as --from has said)"
	}
	if v.Doubt, err = j.outOfReach(ctx); err != nil || v.Doubt != nil {
		return v, err
	}
	evidence := Evidence{Tables: j.tables, WasPublished: j.WasPublished()}
	if !evidence.truncated() { // else the counter is not worth waiting for
		if evidence.Counter, err = j.readCounter(ctx); err != nil {
			return v, err
		}
	}
	if v.Proof, v.Doubt = evidence.Judge(); v.Doubt == nil && j.Wanted.From.IsZero() {
		if v.Doubt = j.topicsWithoutRows(result); v.Doubt != nil {
			v.Proof = ""
		}
	}
	return v, nil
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
