package replaycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// The plan of a replay: what it publishes, what it leaves out, and why it is refused.

// replayPlan says what a run publishes.
type replayPlan struct {
	Plan   []string         `json:"plan"` // for people
	Events int64            `json:"events"`
	Bytes  int64            `json:"bytes"` // keys, payloads and headers
	Topics map[string]int64 `json:"topics"`
	Left   map[string]int64 `json:"left_out"`
	// There is how many of the events are in their topics as the relay has written them;
	// null: they were not looked for.
	There    *int64 `json:"still_in_topics"`
	ThereAll bool   `json:"topics_read"` // false: there may be more
	Behind   bool   `json:"relay_is_behind"`
	// Newer are rows that are left out because nothing tells whether they are published; null: there are none.
	Newer *replayNewer `json:"newer_rows"`
	// Cleaned is null where cleanup has deleted no row that may be selected.
	Cleaned *replayCleaned `json:"deleted_between"`
	// Unread are the outbox tables that cannot be read.
	Unread []string `json:"tables_left_out,omitempty"`

	search      *dedup.Search
	oldest      time.Time
	quarantined map[string]bool // aggregates, with their topics
	tooLarge    []string        // ids
	orders      []string
	topics      map[string]dedup.TopicInfo
	gaps        []checkpoint.Gap
	lost        bool // the row at which the run had stopped
}

// replayCleaned is the part of the selected time in which cleanup has deleted rows. The ledger does not tell of which
// topics or aggregates they were.
type replayCleaned struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

func (c *replayCleaned) String() string {
	return fmt.Sprintf("cleanup has deleted rows of that time, between %s and %s", c.From.Format(time.RFC3339), c.To.Format(time.RFC3339))
}

// withoutRows is how consumers get events whose rows are deleted.
const withoutRows = "reset the consumers' offsets to that time, or restore the rows from a backup (docs/operator-commands.md#events-whose-rows-are-deleted)"

// lookAtLedger finds out whether cleanup has deleted rows that may be selected. It comes after they are counted.
func (r *replaying) lookAtLedger(ctx context.Context) error {
	p, sel := &r.plan, r.sel
	found := p.Events
	for _, n := range p.Left {
		found += n
	}
	if r.before != nil {
		found += r.before.Events
	}
	named := int64(len(slices.Compact(slices.Sorted(slices.Values(sel.Events)))))
	if named > 0 && found >= named {
		return nil // each event that is named has its row
	}
	if found > 0 && found < named {
		r.Warn(fmt.Sprintf("only %d of the %d requested events are selected", found, named),
			problem.Do("the others have no row, are not published yet, or do not match the other flags"))
	}
	tables := make([]string, len(r.source.Tables))
	for i, def := range r.source.Tables {
		tables[i] = def.Table.String()
	}
	lines, err := checkpoint.CleanedOf(ctx, r.Conn, r.Config.Postgres.Slot, tables, sel.From, sel.To)
	if err := command.OptionalStore(err); err != nil {
		return err
	}
	if lines = slices.DeleteFunc(lines, func(c checkpoint.Cleaned) bool { return c.Events == 0 }); len(lines) == 0 {
		return nil
	}
	c := &replayCleaned{
		From: slices.MinFunc(lines, func(a, b checkpoint.Cleaned) int { return a.Oldest.Compare(b.Oldest) }).Oldest,
		To:   slices.MaxFunc(lines, func(a, b checkpoint.Cleaned) int { return a.Newest.Compare(b.Newest) }).Newest,
	}
	if c.From.Before(sel.From) {
		c.From = sel.From
	}
	if !sel.To.IsZero() && c.To.After(sel.To) {
		c.To = sel.To
	}
	p.Cleaned = &replayCleaned{From: c.From.UTC(), To: c.To.UTC()}
	return nil
}

// replayNewer are rows that were written after the oldest open transaction had begun.
type replayNewer struct {
	Rows int64      `json:"rows"`
	From *time.Time `json:"from"` // null: no column tells
	To   *time.Time `json:"to"`
	open string     // the transaction, and what ends it; empty: not known
}

// add counts the rows of another table.
func (p *replayPlan) add(s tablescan.Span) {
	if s.Rows == 0 {
		return
	}
	if p.Newer == nil {
		p.Newer = &replayNewer{}
	}
	n := p.Newer
	n.Rows += s.Rows
	if !s.First.IsZero() && (n.From == nil || s.First.Before(*n.From)) {
		n.From = &s.First
	}
	if !s.Last.IsZero() && (n.To == nil || s.Last.After(*n.To)) {
		n.To = &s.Last
	}
}

func (n *replayNewer) String() string {
	if n.From == nil {
		return fmt.Sprintf("%d of the newest rows", n.Rows)
	}
	return fmt.Sprintf("%d rows that were written from %s to %s", n.Rows, n.From.Format(time.RFC3339), n.To.Format(time.RFC3339))
}

// later says how these rows are published again.
func (p *replayPlan) later() string {
	hint := "when all transactions older than these rows have finished, run this again"
	if p.Behind {
		hint = "when the relay has published them, run this again"
	}
	if n := p.Newer; n.From != nil { // the end is left out
		hint += fmt.Sprintf(" with --from %s --to %s", n.From.Format(time.RFC3339Nano), n.To.Add(time.Microsecond).Format(time.RFC3339Nano))
	}
	return hint
}

// mostSearched bounds how many events are looked for in the topics: they take some 60 MB.
const mostSearched = 2_000_000

// count reads what is to be published.
func (r *replaying) count(ctx context.Context) error {
	p := &r.plan
	p.Topics, p.Left, p.quarantined, p.oldest = map[string]int64{}, map[string]int64{}, map[string]bool{}, time.Now()
	ids := route.SchemaIDsOf(r.source.Translator)
	if r.flags.Plan {
		p.search = dedup.NewSearch(mostSearched, ids.All)
	}
	if !r.sel.From.IsZero() {
		p.oldest = r.sel.From
	}
	show := cli.NewProgress(r.Stderr, nil)
	defer show.End()
	var done, total int64
	err := r.source.Read(ctx, r.place(), Reader{
		Progress: show,
		Begin: func(table *catalog.Definition, rows int64, order tablescan.Order) {
			done, total = 0, rows
			p.orders = append(p.orders, orderText(table, order))
		},
		Newer: p.add,
		Lost:  func(*catalog.Definition) { p.lost = true },
		Event: func(rec *sink.Record) error {
			p.Events++
			p.Bytes += recordBytes(rec)
			if rec.Time.Before(p.oldest) {
				p.oldest = rec.Time
			}
			if p.search != nil {
				p.search.Add(route.ContentOf(rec), ids.Unreliable(r.source.Translator) != codec.SchemaIDs{})
			}
			p.Topics[cmp.Or(r.sel.ToTopic, rec.Topic)]++
			return nil
		},
		Left: func(rec *sink.Record, why LeftOut) {
			p.Left[string(why)]++
			if why == LeftTooLarge && len(p.tooLarge) < 10 {
				p.tooLarge = append(p.tooLarge, cli.Printable([]byte(route.EventID(r.source.Translator, rec.Headers))))
			}
			if why == LeftQuarantined && len(p.quarantined) < 1000 {
				p.quarantined[fmt.Sprintf("%s in %s", cli.Printable(rec.Key), rec.Topic)] = true
			}
		},
		After: func(_ Place, rows int64) error {
			done += rows
			show.Show("rows scanned", done, total)
			return nil
		},
	})
	if err != nil {
		return err
	}
	if p.Newer != nil && !p.Behind {
		info, err := slot.Inspect(ctx, r.Conn, r.Config.Postgres.Slot)
		if err != nil {
			return err
		}
		if open := info.RestartPinner; open != nil {
			p.Newer.open = diagnose.Pinner(open) + "; to end it: " + open.End()
		}
	}
	if err := r.lookAtLedger(ctx); err != nil {
		return err
	}
	if err := r.lookAtTopics(ctx); err != nil {
		return err
	}
	p.Plan = r.steps()
	return nil
}

func (r *replaying) place() Place {
	if r.before == nil {
		return Place{}
	}
	return Place{Table: r.before.Table, Row: r.before.Place}
}

func recordBytes(rec *sink.Record) int64 {
	n := len(rec.Key) + len(rec.Value)
	for _, h := range rec.Headers {
		n += len(h.Name) + len(h.Value)
	}
	return int64(n)
}

func orderText(table *catalog.Definition, order tablescan.Order) string {
	text := fmt.Sprintf("read %s in the order of %s", table, strings.ReplaceAll(order.By, pg.RowAge("xmin"), "age(xmin)"))
	if order.Replayed {
		text += "; after a failover, events of one transaction may be reordered"
	}
	if !order.Exact {
		text += "; events of one aggregate may be reordered if their transactions waited for the same lock; use --snapshot-order to choose a better column"
	}
	return text
}

// lookAtTopics finds out where an old event would take the place of a newer one.
func (r *replaying) lookAtTopics(ctx context.Context) error {
	k, err := r.TopicReader("replay")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, max(r.flags.Wait, time.Second))
	defer cancel()
	r.plan.topics, err = k.DescribeTopics(ctx, slices.Collect(maps.Keys(r.plan.Topics)))
	if err = k.Explain(err); errors.Is(err, context.DeadlineExceeded) {
		err = problem.WithHint(err, "check the load of the brokers and walpost's quotas, or allow more time with --wait")
	}
	return command.KafkaStep(k.Client, "describe the topics", err)
}

// steps are the plan for people.
func (r *replaying) steps() []string {
	p := &r.plan
	var where []string
	for _, name := range slices.Sorted(maps.Keys(p.Topics)) {
		where = append(where, fmt.Sprintf("%s (%d)", name, p.Topics[name]))
	}
	if len(where) > 10 {
		where = append(where[:10], fmt.Sprintf("%d more topics", len(p.Topics)-10))
	}
	first := fmt.Sprintf("republish %s (%s)", words.Plural(p.Events, "event"), words.Size(&p.Bytes))
	if len(where) > 0 {
		first += " to " + strings.Join(where, ", ")
	}
	if rate := r.flags.Rate; rate > 0 && p.Events > 0 {
		first += fmt.Sprintf(", at %g per second, which takes %s", rate, time.Duration(float64(p.Events)/rate*float64(time.Second)).Round(time.Second))
	}
	steps := append([]string{first}, p.orders...)
	if p.lost {
		steps = append(steps, "restart from the beginning of the table: the row at which the run stopped was deleted or moved")
	}
	if p.Cleaned != nil {
		steps = append(steps, "skip events whose rows no longer exist: "+p.Cleaned.String())
	}
	if p.Behind {
		steps = append(steps, "skip events that the relay has not published yet: it is lagging or not running")
	}
	if n := p.Newer; n != nil {
		text := "skip " + n.String()
		if !p.Behind {
			text += ", because walpost cannot determine whether they are published while an older transaction is open"
		}
		if n.open != "" {
			text += ": " + n.open
		}
		steps = append(steps, text, p.later())
	}
	for _, left := range []struct {
		why  LeftOut
		text string
	}{
		{LeftDiscarded, "skip %d events that were discarded in quarantine"},
		{LeftReplaced, "skip %d events that were replaced in quarantine: their replacements are not stored, or cannot be matched to their rows"},
		{LeftQuarantined, "skip %d events of aggregates that have events in quarantine"},
		{LeftUnmade, "skip %d events that are in quarantine because their rows are not valid events"},
	} {
		if n := p.Left[string(left.why)]; n > 0 {
			steps = append(steps, fmt.Sprintf(left.text, n))
		}
	}
	if n := p.Left[string(LeftTooLarge)]; n > 0 {
		steps = append(steps, fmt.Sprintf("skip %d events whose rows are too large for PostgreSQL to output as text, such as %s", n, strings.Join(p.tooLarge, ", ")))
	}
	for i := range p.gaps {
		if unseen := gaphint.Unseen(p.gaps[i]); unseen != "" {
			steps = append(steps, fmt.Sprintf("gap %d may have events that this does not publish: %s", p.gaps[i].ID, unseen))
		}
		if !r.Source.RecoverPublishes(p.gaps[i]) {
			continue
		}
		steps = append(steps, fmt.Sprintf("gap %d is open: run %q first, because it ignores replayed events and would send them again", p.gaps[i].ID, walpost.Recover))
	}
	for _, name := range slices.Sorted(maps.Keys(p.topics)) {
		if i := p.topics[name]; i.Compacted && !i.Empty {
			steps = append(steps, fmt.Sprintf("topic %s is compacted: the last replayed event of each key overwrites any newer ones", name))
		}
	}
	return steps
}

// refused says why the run must not begin; nil: it may.
func (r *replaying) refused() error {
	p := &r.plan
	if n := len(p.quarantined); n > 0 && !r.flags.WithoutQuarantined && !r.sel.WithoutQuarantined {
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("%d aggregates, such as %s, have quarantined events or a blocked topic: replayed events would be published ahead of the waiting ones", n, slices.Min(slices.Collect(maps.Keys(p.quarantined)))),
			Fix: problem.Do("resolve the events in %q first, or skip these aggregates with --without-quarantined", walpost.QuarantineList),
		}
	}
	if p.Events == 0 {
		e := &problem.Error{Code: cli.Findings, Err: errors.New("the selection matches no published event that is still in the table")}
		if p.Cleaned != nil {
			e.Fix = problem.Do("cleanup has deleted rows of that time: %s", withoutRows)
		}
		if p.Newer != nil {
			e.Err, e.Fix = fmt.Errorf("%w; %s are skipped", e.Err, p.Newer), problem.Plain(p.later())
		}
		return e
	}
	if r.flags.Overwrite || r.before != nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(p.topics)) {
		switch i := p.topics[name]; {
		case i.Empty && i.Compacted && r.relayWrites(name):
			r.sel.Fills = name
		case i.Empty:
		case i.Compacted:
			return &problem.Error{
				Code: cli.Decision, Err: fmt.Errorf("topic %s is compacted: an old event would become the latest value of its key", name),
				Fix: problem.Plain("publish to a new topic with --to-topic; before using --overwrite, see docs/operator-commands.md#replay"),
			}
		case i.Unknown != nil:
			return command.CompactionUnknown(name, i.Unknown)
		}
	}
	return nil
}

// relayWrites says whether a relay publishes to a topic, when one runs.
func (r *replaying) relayWrites(topic string) bool {
	if r.sel.ToTopic == "" || topic == r.Config.Topic {
		return true
	}
	return r.left != nil && slices.ContainsFunc(slices.Collect(maps.Keys(r.left.Offsets)), func(p checkpoint.Partition) bool { return p.Topic == topic })
}

// relayRuns says whether a relay is connected, or has the cursor.
func (r *replaying) relayRuns(ctx context.Context) (bool, error) {
	users, err := slot.KnownUsers(ctx, r.Conn, r.Config.Postgres.Slot) // one that decodes on a standby is connected here, too
	if err != nil {
		return false, command.WithExitCode(err) // publish goes by the code
	}
	cursor, _ := checkpoint.ReadCursor(ctx, r.Conn, r.Config.Postgres.Slot) // an error has come where the published events are counted
	return len(users) > 0 || cursor != nil && cursor.Held, nil
}

// alone refuses to fill a compacted topic beside a relay: an old event would take the place of a new one. begun says that
// events of this run are in Kafka.
func (r *replaying) alone(ctx context.Context, begun bool) error {
	if r.sel.Fills == "" || r.flags.Overwrite {
		return nil
	}
	if runs, err := r.relayRuns(ctx); err != nil || !runs {
		return err
	}
	if begun {
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("topic %s is compacted, and a relay has started publishing to it: an old event may have overwritten a newer one", r.sel.Fills),
			Fix: problem.Plain("stop the relay, run a new replay with --overwrite and without --to, then start the relay, so that the newest event of each key comes last"),
		}
	}
	return &problem.Error{
		Code: cli.Decision, Err: fmt.Errorf("topic %s is compacted, and a relay publishes to it: an old event would overwrite a newer one published during the replay", r.sel.Fills),
		Fix: problem.Plain("stop the relay during the replay, so that new events wait and are published last. --overwrite is safe only if no new events are written"),
	}
}

// stillThere counts the events that are in their topics.
func (r *replaying) stillThere(ctx context.Context) {
	p := &r.plan
	if p.Events == 0 {
		return
	}
	k, err := r.TopicReader("replay")
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.flags.Wait)
	defer cancel()
	sought := p.search.Len()
	const clocks = 5 * time.Minute // the clocks of PostgreSQL and of the brokers may differ by this
	since := p.oldest.Add(-clocks)
	if r.sel.From.IsZero() {
		since = time.Time{}
	}
	found, all := k.Find(ctx, p.search, since)
	p.There, p.ThereAll = new(int64(found)), all && int64(sought) == p.Events
	text := fmt.Sprintf("%d of them are still in the topics to which the relay has published them", found)
	if !p.ThereAll {
		text = "at least " + text + "; there may be more, because the topics could not be read completely within " + r.flags.Wait.String()
	}
	p.Plan = append(p.Plan, text)
}

func (p *replayPlan) print(a *command.App) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, p)
	}
	return a.PrintSteps(p.Plan)
}
