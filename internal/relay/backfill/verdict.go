package backfill

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot/catalog"
)

// Verdict ends a backfill for some of its gaps. Either Proof or Doubt is set.
type Verdict struct {
	Gaps    []checkpoint.Gap
	Summary checkpoint.Backfill        // only the counts
	Outcome checkpoint.BackfillOutcome // empty for a Doubt without a code of its own
	Proof   string
	Doubt   *problem.Error
}

// Unproven reports whether every row is published, and Doubt is only why the delete counter proves nothing.
func (v Verdict) Unproven() bool { return checkpoint.Backfill{Outcome: v.Outcome}.LacksOnlyProof() }

// Stored returns the result to store with the gaps. The backfill covers the WAL up to upTo.
func (v Verdict) Stored(upTo pglogrepl.LSN) checkpoint.Backfill {
	b := checkpoint.Backfill{Outcome: cmp.Or(v.Outcome, checkpoint.Doubtful), Published: true, Events: v.Summary.Events, Rows: v.Summary.Rows, From: v.Summary.From, Proof: v.Proof}
	if v.Unproven() {
		b.UnprovenTo, b.Error = upTo, &stored.Failure{Text: v.Doubt.Text} // the remedy follows from the outcome
	} else if v.Doubt != nil {
		b.Error = stored.FailureOf("", v.Doubt)
	}
	return b
}

// ProvesAllTables reports whether the verdict is a proof that is not limited to some tables.
func (v Verdict) ProvesAllTables() bool {
	return v.Doubt == nil && slices.ContainsFunc(v.Gaps, func(g checkpoint.Gap) bool { return !isLimited(g) })
}

// Conclusion is what the snapshot of a finished backfill shows. Its verdicts need only the server's statistics besides.
type Conclusion struct {
	opt      Options
	tables   []uint32
	summary  checkpoint.Backfill
	declared bool
	verdicts []Verdict      // those that need no count
	parts    []*Job         // the rest
	noRows   *problem.Error // see topicsWithoutRows
	beyond   string         // see Rows.Beyond
	first    count
	firstAt  time.Time
}

// Conclude checks for each gap whether the published rows were all that it can have had. declared is Evidence.Declared.
func (j *Job) Conclude(ctx context.Context, result Result, declared bool) (_ *Conclusion, err error) {
	c := &Conclusion{
		opt: j.opt, tables: append(catalog.OIDsOf(j.rows.Tables()), oidsOfGaps(j.Gaps...)...), declared: declared,
		summary: checkpoint.Backfill{Events: int64(result.Published), Rows: int64(result.Rows), From: j.Wanted.From}, beyond: j.rows.Beyond(),
	}
	if j.Wanted.From.IsZero() {
		c.noRows = j.topicsWithoutRows(result)
	}
	for _, part := range j.split() {
		doubt, err := part.outOfReach(ctx)
		if err != nil {
			return nil, err
		}
		if evidence := (Evidence{Tables: part.tables}); doubt == nil && evidence.truncated() {
			doubt = evidence.Judge().Doubt
		}
		if doubt != nil {
			c.verdicts = append(c.verdicts, Verdict{Gaps: part.Gaps, Summary: c.summary, Doubt: doubt}.withBeyond(c.beyond))
		} else {
			c.parts = append(c.parts, part)
		}
	}
	if len(c.parts) > 0 {
		c.firstAt = j.opt.Now()
		c.first.Deletions, err = c.readDeletions(ctx)
		c.first.busyPID = c.first.StillBusy(c.first.Busy)
	}
	return c, err
}

// Waits reports whether Verdicts has to wait for the statistics, which takes up to checkpoint.CountedWithin.
func (c *Conclusion) Waits() bool { return !c.isFinal(c.first) }

// Verdicts judges the gaps. The snapshot may be closed by then.
func (c *Conclusion) Verdicts(ctx context.Context) ([]Verdict, error) {
	now, err := c.awaitCount(ctx)
	if err != nil {
		return nil, err
	}
	verdicts := slices.Clone(c.verdicts)
	for _, part := range c.parts {
		v := Evidence{
			Tables: part.tables, Counter: now.counterOf(part.Plan), WasPublished: part.WasPublished(), FromDump: part.fromDump(), Declared: c.declared,
		}.Judge()
		if c.noRows != nil && (v.Doubt == nil || v.Unproven()) {
			v = Verdict{Outcome: checkpoint.NeedsReplay, Doubt: c.noRows}
		}
		v.Gaps = part.Gaps
		v.Summary = c.summary
		verdicts = append(verdicts, v.withBeyond(c.beyond))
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
		Text: "no row belongs to " + continuity.NameTopics(without) + " now, as after a change of the topic template: the events that Kafka has lost there are still missing",
		Fix: problem.Do("%q names them, and the replay that publishes them to the current topics", walpost.VerifyNow).
			Or("after that, or if they are not wanted: %q", walpost.GiveUp),
	}
}
