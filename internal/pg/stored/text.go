package stored

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// The frozen tokens. walpost.gap and walpost.quarantine keep some facts only inside sentences, which are found
// in stored rows by these phrases, so none may change. The text around them is free. Only this file reads them.
const (
	separator = "; " // the first one ends a summary or a cause

	// In gap.detail.
	movedFrom  = "what was published until then is in the Kafka cluster "
	movedTo    = ", and this one is "
	slotAbsent = `" does not exist`

	// In gap.problem and gap.closed_because.
	published       = " events are published from the table" // follows the count at the beginning
	summaryEnd      = " that it has"
	unprovenUpTo    = "unproven up to WAL byte "
	unprovenBecause = ", because "
	giveUpFlag      = "--give-up"
	// Unreported ends the cause of an unproven gap whose proof only waits for the end of a transaction.
	Unreported = " is in a long transaction and has not reported its deletions yet"
	// VoidDeclaration is in the doubt about a deletion that contradicts the operator's declaration.
	VoidDeclaration = ", which voids retention.only_walpost_deletes"
	// NoRows is in the doubt about lost topics to which no row belongs.
	NoRows = "no row belongs to "
	// FromTime is in the hint that asks the operator to choose the rows.
	FromTime = "--from TIME"
	// OnDeclaration is the proof if the operator's declaration has replaced the delete counter.
	OnDeclaration = "closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)"
	// GivenUp precedes an operator's reason for closing a gap, which therefore cannot pass for a summary.
	GivenUp = "given up: "

	// In quarantine.detail.
	notTried   = "; not tried: "
	afterCrash = "a relay ended while it published this event, perhaps for want of memory. Before that: "
	minISR     = "min.insync.replicas"
	restart    = "restart"
	// TopicNotCreated precedes Kafka's error if the sink failed to create a missing topic.
	TopicNotCreated = "cannot be made:"
)

var (
	// quotedCommand matches a command in a hint.
	quotedCommand = regexp.MustCompile(`"walpost (?:'[^']*'|[^"])+"`)
	// refusedTime matches a broker's words for INVALID_TIMESTAMP.
	refusedTime = regexp.MustCompile(`Timestamp (-?\d+) .*\[(-?\d+), -?\d+\]`)
)

// Explanation is an error's message and hint, which one column stores as "cause; hint". The first separator
// counts, so the end of a cause can appear in Hint.
type Explanation struct {
	Cause string
	Hint  string // may be empty
}

// Explain returns the stored form of an error.
func Explain(err error) string { return Explanation{err.Error(), problem.Hint(err)}.Stored() }

func parseExplanation(text string) Explanation {
	cause, hint, _ := strings.Cut(text, separator)
	return Explanation{cause, hint}
}

// Stored returns the stored form.
func (e Explanation) Stored() string {
	if e.Hint == "" {
		return e.Cause
	}
	return e.Cause + separator + e.Hint
}

// Remedy returns the hint as steps. Giving up is never the next step, so the clause that offers it begins an alternative.
func (e Explanation) Remedy() *problem.Remedy {
	before, _, givesUp := strings.Cut(e.Hint, giveUpFlag)
	if !givesUp {
		return parseStep(e.Hint)
	}
	end := max(strings.LastIndex(before, separator), strings.LastIndex(before, ". "), strings.LastIndex(before, ", then "))
	if end <= 0 {
		return problem.Do("compare Kafka with the application's data").OrElse(parseStep(e.Hint))
	}
	alternative := strings.TrimLeft(e.Hint[end:], ";., ")
	return parseStep(e.Hint[:end]).OrElse(parseStep(alternative))
}

// parseStep returns a text as a single step, in which the commands are values again.
func parseStep(text string) *problem.Remedy {
	var t problem.Text
	from := 0
	for _, quotes := range quotedCommand.FindAllStringIndex(text, -1) {
		start, end := quotes[0]+1, quotes[1]-1
		t = append(t, problem.Part{Words: text[from:start]}, problem.CodePart(text[start:end]))
		from = end
	}
	return problem.OneStep(problem.Step{Do: append(t, problem.Part{Words: text[from:]})})
}

// GapDetail is a gap's detail: a sentence on its cause, optionally followed by its consequences.
type GapDetail struct{ text string }

// KafkaMoved returns the detail of an another_kafka gap. It identifies the pair of clusters, and is compared as a whole.
func KafkaMoved(before, now string) string { return movedFrom + before + movedTo + now }

// ParseGapDetail decodes gap.detail.
func ParseGapDetail(text string) GapDetail { return GapDetail{text} }

// String returns the detail for an operator.
func (d GapDetail) String() string {
	if clusters, moved := strings.CutPrefix(d.text, movedFrom); moved {
		return "earlier events are in the Kafka cluster " + clusters
	}
	return d.text
}

// WithCause returns the detail with another first part.
func (d GapDetail) WithCause(cause string) string {
	return Explanation{cause, parseExplanation(d.text).Hint}.Stored()
}

// AfterNewSlot returns the detail of a slot_missing gap whose slot has been recreated.
func (d GapDetail) AfterNewSlot() string {
	return strings.Replace(d.text, slotAbsent, `" did not exist`, 1)
}

// Summary begins gap.problem or gap.closed_because after a backfill that has published what it could.
type Summary struct {
	Events uint64 // published
	Rows   int    // read
	Scope  string // the words that follow the counts, such as that older rows were skipped
}

// cutSummary decodes the summary with which a text begins. Without one, rest is the whole text.
func cutSummary(text string) (s Summary, rest string, found bool) {
	first, rest, _ := strings.Cut(text, separator)
	events, afterEvents, found := strings.Cut(first, published)
	if !found || events == "" || strings.Trim(events, "0123456789") != "" {
		return Summary{}, text, false
	}
	rows, scope, _ := strings.Cut(afterEvents, summaryEnd)
	s.Events, _ = strconv.ParseUint(events, 10, 64)
	s.Rows, _ = strconv.Atoi(rows[strings.LastIndexByte(rows, ' ')+1:])
	s.Scope = scope
	return s, rest, true
}

// String returns the summary for an operator.
func (s Summary) String() string {
	if s.Events == 1 {
		return "the backfill published 1 event" + s.Scope
	}
	return fmt.Sprintf("the backfill published %d events%s", s.Events, s.Scope)
}

// With returns the stored form of the summary, followed by a doubt or by the reason for closing the gap.
func (s Summary) With(text string) string {
	return fmt.Sprintf("%d%s, of %d%s", s.Events, published, s.Rows, summaryEnd) + s.Scope + separator + text
}

// Unproven returns gap.problem for a backfill that covers the WAL up to a position. The doubt's message says why the
// delete counter proves nothing, and must not contain a separator.
func (s Summary) Unproven(upTo uint64, doubt error) string {
	return s.With(unprovenUpTo + strconv.FormatUint(upTo, 10) + unprovenBecause + Explain(doubt))
}

// GapProblem is why a backfill left a gap open.
type GapProblem struct {
	Explanation
	// Backfilled says that the backfill published what it could and ended in a doubt, rather than failing.
	Backfilled bool
	Summary    Summary
	// Unproven says that all rows up to the WAL position UpTo are backfilled, and that only the proof is missing
	// that none was deleted.
	Unproven          bool
	UpTo              uint64
	AwaitsTransaction bool // that proof may succeed when a transaction ends
	NeedsReplay       bool // no row belongs to some lost topics, so another backfill would publish nothing there
	NeedsFrom         bool // the operator must choose the rows with --from
}

// ParseGapProblem decodes gap.problem.
func ParseGapProblem(text string) GapProblem {
	summary, rest, backfilled := cutSummary(text)
	p := GapProblem{
		Explanation: parseExplanation(rest), Backfilled: backfilled, Summary: summary,
		NeedsReplay: strings.Contains(text, NoRows), NeedsFrom: strings.Contains(text, FromTime),
	}
	doubt, unproven := strings.CutPrefix(p.Cause, unprovenUpTo)
	position, because, _ := strings.Cut(doubt, unprovenBecause)
	if upTo, err := strconv.ParseUint(position, 10, 64); backfilled && unproven && err == nil {
		p.Unproven = true
		p.UpTo = upTo
		p.Cause = because
		p.AwaitsTransaction = strings.HasSuffix(because, Unreported)
	}
	return p
}

// RemedyFor returns the remedy with --gap in its commands. One backfill stores the same problem with all its gaps, so
// the stored commands name none. --give-up, --confirm and --from always get the flag, because other gaps may be
// open and have older rows. A plain "walpost recover" gets it if the gaps are decided separately.
func (p GapProblem) RemedyFor(gap int64, separately bool) *problem.Remedy {
	return p.Remedy().With(func(c walpost.Command) walpost.Command {
		switch {
		case c.Extends(walpost.RecoverFrom), c.Extends(walpost.RecoverAll):
			return walpost.Recover.ForGap(gap).And(c)
		case c.Extends(walpost.GiveUp), c.Extends(walpost.Confirm), separately && c.String() == walpost.Recover.String():
			return c.ForGap(gap)
		}
		return c
	})
}

// GapClosing is why a gap was closed.
type GapClosing struct {
	Text          string // for an operator
	OnDeclaration bool   // the operator's declaration has replaced the delete counter
}

// ParseGapClosing decodes gap.closed_because.
func ParseGapClosing(text string) GapClosing {
	c := GapClosing{Text: text, OnDeclaration: strings.HasSuffix(text, OnDeclaration)}
	if summary, rest, backfilled := cutSummary(text); backfilled {
		c.Text = Explanation{summary.String(), rest}.Stored()
	}
	return c
}

// BackfilledSQL is the condition that gap.problem or gap.closed_because begins with a Summary.
func BackfilledSQL(column string) string { return column + ` ~ '^[0-9]+` + published + `'` }

// VoidsDeclarationSQL is the condition that gap.problem reports a deletion that contradicts the operator's declaration.
func VoidsDeclarationSQL(column string) string { return containsSQL(column, VoidDeclaration) }

// GivenUpSQL is the condition that gap.closed_because begins with GivenUp.
func GivenUpSQL(column string) string { return `starts_with(` + column + `, '` + GivenUp + `')` }

// GivenUpReasonSQL is the operator's reason in a column for which GivenUpSQL holds.
func GivenUpReasonSQL(column string) string {
	return `substr(` + column + `, ` + strconv.Itoa(len(GivenUp)+1) + `)`
}

// QuarantineDetail is why an event is quarantined.
type QuarantineDetail struct {
	Refusal Explanation
	Latest  Explanation // what blocked the event last: Refusal, unless NotTried
	// NotTried says that the latest release could not even send the event.
	NotTried bool
	// TopicCreationFailed says that Latest is about a topic that the sink failed to create.
	TopicCreationFailed bool
	// SuggestsMinISRWithoutRestart says that the refusal's hint names min.insync.replicas, but not the restart that
	// may be needed after lowering it.
	SuggestsMinISRWithoutRestart bool
	// TooNew and TooOld say why a broker refused the event's timestamp. Both are false if it named no times.
	TooNew, TooOld bool
}

// ParseQuarantineDetail decodes quarantine.detail.
func ParseQuarantineDetail(text string) QuarantineDetail {
	refusal, obstacle, _ := strings.Cut(text, notTried)
	latest := cmp.Or(obstacle, refusal)
	d := QuarantineDetail{
		Refusal: parseExplanation(refusal), Latest: parseExplanation(latest),
		NotTried: obstacle != "", TopicCreationFailed: strings.Contains(latest, TopicNotCreated),
	}
	d.SuggestsMinISRWithoutRestart = strings.Contains(d.Refusal.Hint, minISR) && !strings.Contains(d.Refusal.Hint, restart)
	if times := refusedTime.FindStringSubmatch(text); times != nil {
		refused, _ := strconv.ParseInt(times[1], 10, 64)
		earliest, _ := strconv.ParseInt(times[2], 10, 64)
		d.TooOld = refused < earliest
		d.TooNew = !d.TooOld // the latest allowed time may have overflowed
	}
	return d
}

// AfterCrash returns quarantine.detail with a note that a relay exited while publishing the event. The note is not repeated.
func AfterCrash(detail string) string { return afterCrash + strings.TrimPrefix(detail, afterCrash) }

// NotTriedSQL is the condition for QuarantineDetail.NotTried.
func NotTriedSQL(detail string) string { return containsSQL(detail, notTried) }

// WithNotTriedSQL is a detail that says why the latest release could not send the event.
func WithNotTriedSQL(detail, why string) string {
	return `split_part(` + detail + `, '` + notTried + `', 1) || '` + notTried + `' || ` + why
}

func containsSQL(column, token string) string { return `strpos(` + column + `, '` + token + `') > 0` }
