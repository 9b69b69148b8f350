package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/guard"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/retention"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/internal/wire"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

func newStatusCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status [flags]",
		Short: "Show the relay, slot, lag and any problems",
		Long: `Show the slot, lag, publication, quarantine and gaps, and the state of the relay if one
answers at admin.listen. Each problem is printed to stderr with a hint, and makes the
exit code 3.`,
		Example: `  walpost status
  walpost status --slot orders -o json | jq .slot.retained_bytes`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.status(cmd) },
	}
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "admin.listen" || o.Name == "guard.wal_budget" })
	return cmd
}

func (a *app) status(cmd *cobra.Command) error {
	cfg, err := a.load(cmd, config.NeedPostgres)
	if err != nil {
		return err
	}
	if cfg.Postgres.Shares > 1 {
		return a.sharesStatus(cmd, cfg)
	}
	conn, err := wire.Postgres(cfg)
	if err != nil {
		return setupExit(err)
	}
	if cfg.Source == config.SourcePoll {
		return a.cursorStatus(cmd.Context(), conn, cfg)
	}
	s, err := a.lookAt(cmd.Context(), conn, cfg)
	if err != nil {
		return a.withoutPostgres(cmd.Context(), cfg, err)
	}
	if s.noSource != nil && !s.hadSlot {
		return s.noSource
	}
	s.live = fetchLive(cmd.Context(), cfg.Admin.Listen, s.info)
	s.wal = guard.Judge(s.live.completes(s.walInput))
	s.elsewhere = a.otherKafkaProblem(cmd.Context(), cfg, s.info, s.kafka, s.live)
	if err := a.printStatus(s); err != nil {
		return err
	}
	a.warnOfServer(cfg, s.info)
	problems := s.problems()
	return a.verdict(problems, s.maintenance)
}

func (a *app) printStatus(s *statusView) error {
	if a.json() {
		r := s.report()
		a.addFlags(r.Problems)
		return cli.WriteJSON(a.stdout, r)
	}
	return s.print(a.stdout)
}

// muchLag is more than a relay leaves unconfirmed that publishes, and notes nothing in the database.
const muchLag = 1 << 20

// topicsShown is how long a change of the topic template is shown.
const topicsShown = 7 * 24 * time.Hour

// statusView is everything that status shows.
type statusView struct {
	cfg            *config.Config
	at             time.Time
	info           *slot.Info
	slotErr        error // the slot is not what the relay needs
	noSource       error // see forgottenSource
	hadSlot        bool  // a checkpoint tells of it
	published      *slot.Published
	publicationErr error
	inDoubt        error // the database may be a copy
	gaps           []checkpoint.Gap
	schema         checkpoint.Schema
	gapsDenied     error                         // see openGaps; nil: they are known
	locked         *slot.Error                   // a stranger keeps the relay from reading the table
	quarantine     *checkpoint.QuarantineSummary // nil: there is none
	stranded       []*slot.Error                 // events in quarantine of slots that are gone
	deletedTopics  []string                      // they had records
	maintenance    *checkpoint.Maintenance       // nil: none is announced
	kafkaOnly      checkpoint.KafkaOnlySummary
	reused         error // a sequence gives the ids of lost events once more
	standbys       []slot.OnStandby
	twoPrimaries   *slot.Error // an older one has the slot
	noStandby      *pg.Error   // the primary lacks a synchronous standby
	walInput       guard.Input
	wal            guard.Verdict
	live           *liveStatus             // nil: no instance answered
	late           time.Time               // all that was committed before is published, and events have waited for long since; zero: none have
	kafka          string                  // the cluster of the relay that has the slot, as it has noted it
	older          bool                    // rows from before the slot wait for the operator's decision
	deleting       []string                // outbox tables whose rows the application deletes
	topics         *checkpoint.TopicChange // nil: none lately
	elsewhere      *problem                // the slot's relay publishes to another Kafka cluster than this command asks; nil: it does not, or that is not known
	unreachable    error                   // PostgreSQL did not answer: this is what the instance knows
}

// lookAt asks PostgreSQL. Its error means that there was no answer.
func (a *app) lookAt(ctx context.Context, cfg *pgx.ConnConfig, c *config.Config) (*statusView, error) {
	name := "walpost/" + c.Postgres.Slot + "/status"
	conn, err := pg.Connect(ctx, pg.Newest(ctx, cfg, c.Postgres.Slot, name), name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	s := &statusView{cfg: c}
	if s.info, err = slot.Inspect(ctx, conn, c.Postgres.Slot); err != nil {
		return nil, err
	}
	if !s.info.Exists {
		s.noSource = a.forgottenSource(ctx, conn, c)
	}
	s.noStandby = pg.MissingStandbys(ctx, conn)
	s.lookAtPrimary(ctx, cfg, name)
	s.at = s.info.ServerTime.UTC()
	if s.slotErr = slot.CheckSlot(s.info, cfg.Database); c.Messages() {
		s.slotErr = slot.WithoutTable(s.slotErr)
	}
	s.walInput = guardInput(ctx, conn, c, s.info)
	tables, err := a.tables(ctx, conn, c)
	if err == nil {
		s.published, err = slot.CheckPublication(ctx, conn, c.Postgres.Publication, tables)
		if err == nil && a.connector == nil {
			err = slot.CheckComplete(ctx, conn, s.published, tables)
		}
	}
	if _, definite := errors.AsType[*slot.Error](err); err != nil && !definite {
		return nil, err
	}
	s.publicationErr = err
	if s.slotErr == nil && tables != nil {
		err = wire.CheckOwner(ctx, conn, c, tables)
		if _, definite := errors.AsType[*slot.Error](err); err != nil && !definite {
			return nil, err
		}
		s.slotErr = err
	}
	if s.schema, err = checkpoint.ReadSchema(ctx, conn); err != nil {
		return nil, pg.Describe(err)
	}
	if s.gaps, s.gapsDenied, err = openGaps(ctx, conn, c.Postgres.Slot); err != nil {
		return nil, err
	}
	ofSource(c, s.gaps)
	if !s.info.Exists || len(s.gaps) > 0 && !s.info.Active {
		s.locked = slot.SnapshotLocked(ctx, conn, c.Postgres.Slot)
	}
	if s.quarantine, err = checkpoint.ReadQuarantineForHints(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if !s.info.InRecovery { // else other slots are on the primary: "walpost init" looks at both
		if s.stranded, err = setup.Stranded(ctx, conn, c.Postgres.Slot, tables); err != nil {
			return nil, err
		}
	}
	if s.maintenance, err = checkpoint.ReadMaintenance(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if s.kafkaOnly, err = checkpoint.SumKafkaOnly(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if idColumn, err := a.idColumn(c); err == nil && tables != nil {
		if s.reused = wire.Reused(ctx, conn, c.Postgres.Slot, tables, idColumn); pg.IsNotPlain(s.reused) {
			a.warn("it is not checked whether ids are given again: "+s.reused.Error(), pg.Hint(s.reused, ""))
			s.reused = nil
		}
		if _, definite := errors.AsType[*slot.Error](s.reused); s.reused != nil && !definite {
			return nil, s.reused
		}
	}
	if left, err := checkpoint.Read(ctx, conn, c.Postgres.Slot); err == nil {
		s.inDoubt, s.hadSlot = relay.InDoubt(left), left != nil
	}
	var began bool
	if s.late, began, err = checkpoint.Late(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if !began && (s.info.LagBytes == nil || *s.info.LagBytes < muchLag) {
		s.late = time.Time{}
	}
	if s.kafka, err = checkpoint.KafkaInUse(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if s.topics, err = checkpoint.LastTopicChange(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if s.deletedTopics, err = checkpoint.ReadDeletedTopics(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	if s.older, err = checkpoint.Undecided(ctx, conn, c.Postgres.Slot); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, pg.Describe(err)
	}
	s.deleting = a.deletingTables(ctx, conn, c)
	if s.topics != nil && s.at.Sub(s.topics.At) > topicsShown {
		s.topics = nil
	}
	if s.info.Exists {
		s.standbys = slot.LookAtStandbys(ctx, cfg, name, s.info)
	} else {
		s.twoPrimaries = slot.OnOlderPrimary(ctx, cfg, c.Postgres.Slot, name)
	}
	return s, nil
}

// problem is a finding with what to do about it.
type problem struct {
	text, hint string
	passes     bool // with planned work, if that is the reason
}

func (p *problem) Error() string { return p.text }
func (p *problem) Hint() string  { return p.hint }

func gapProblem(g checkpoint.Gap) *problem {
	return &problem{text: g.String(), hint: g.Hint()}
}

// olderProblem tells of rows on which the operator has not decided. In a copy of a database without walpost's tables, they include the
// events that the last relay had not published.
func olderProblem(than, hint string) *problem {
	return &problem{text: "the outbox has rows that are older than the " + than + ": they may be missing in Kafka, and nobody has decided whether to publish them", hint: hint}
}

// deletedProblems tell of topics that had records. There is no gap for them before they exist again: nothing could fill it.
func deletedProblems(topics []string) (list problems) {
	const shown = 5
	for _, topic := range topics[:min(len(topics), shown)] {
		list = append(list, &problem{text: "topic " + topic + " had records and is deleted, or walpost's principal has no right to it any more: Kafka may lack its events", hint: retention.DeletedTopicHint(topic, "")})
	}
	if more := len(topics) - shown; more > 0 {
		list = append(list, &problem{text: "the same holds for " + plural(more, "more topic"), hint: "missing_topics in the relay's /status.json names all"})
	}
	return list
}

// openGaps gives the gaps of a slot or cursor. denied says that this role may read the checkpoint, and not the gaps: there
// may be some. A role without any right to the tables has chosen to do without them, unless a relay has used them.
func openGaps(ctx context.Context, conn *pgx.Conn, name string) (gaps []checkpoint.Gap, denied, err error) {
	gaps, err = checkpoint.OpenGaps(ctx, conn, name)
	if err == nil {
		return gaps, nil, nil
	}
	if !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, nil, pg.Describe(err)
	}
	if pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return nil, nil, nil
	}
	role := pg.QuoteIdent(conn.Config().User)
	grant := "grant select on all tables in schema walpost to " + role
	var others bool // without the right to the schema, this fails
	if conn.QueryRow(ctx, "select has_table_privilege('walpost.checkpoint', 'select')").Scan(&others) == nil && others {
		return nil, &problem{text: "it is not known whether events are missing in Kafka: role " + conn.Config().User + " may not read all of walpost's tables", hint: grant}, nil
	}
	switch hidden, err := checkpoint.ReadHidden(ctx, conn); {
	case err != nil:
		return nil, nil, pg.Describe(err)
	case hidden.History:
		return nil, &problem{
			text: checkpoint.UnreadText,
			hint: "for a relay's role: " + strings.Join(checkpoint.Grants(role), "; ") + ". For a role that only looks: grant usage on schema walpost to " + role + "; " + grant,
		}, nil
	}
	return nil, nil, nil
}

// problems are printed one after the other.
type problems []error

func (ps problems) Error() string   { return errors.Join(ps...).Error() }
func (ps problems) Errors() []error { return ps }

// problems lists what an operator should mend.
func (s *statusView) problems() problems {
	var list problems
	if s.unreachable != nil {
		return knownWithout(s.unreachable, s.gaps, s.kafkaOnly, s.live)
	}
	// A standby that is away comes first: no other hint helps until it is back.
	if s.noStandby != nil {
		list = append(list, &problem{s.noStandby.Text, s.noStandby.HintText, true})
	}
	if s.live != nil && text(s.live.Reason) == "standby_missing" {
		list = s.live.addTo(list)
	}
	if s.inDoubt != nil { // no relay starts, and the hints below need one
		list = append(list, s.inDoubt)
	}
	if s.twoPrimaries != nil {
		list = append(list, s.twoPrimaries)
	}
	if s.noSource != nil { // the slot may be lost all the same, so the rest is told, too
		list = append(list, s.noSource)
	}
	if errors.Is(s.slotErr, slot.ErrLost) || errors.Is(s.slotErr, slot.ErrNotFound) && s.hadSlot {
		list = append(list, &problem{text: s.slotErr.Error(), hint: cli.Hint(s.slotErr) +
			`. A relay ends without its slot: start it again while recover waits for it. With --offline, recover needs no relay`})
	} else if s.slotErr != nil {
		list = append(list, s.slotErr)
	}
	if s.publicationErr != nil {
		list = append(list, s.publicationErr)
	}
	if s.live != nil && s.published != nil && s.publicationErr == nil && slot.MarkedName(s.live.publication) == s.published.Name {
		if err := s.published.ChangedSince(s.live.publication); err != nil {
			list = append(list, &problem{text: err.Error(), hint: "the relay sees it at its next look (postgres.poll_interval), and notes what may be missing"})
		}
	}
	if s.elsewhere != nil && (s.live == nil || text(s.live.Reason) != sink.Moved) { // else the relay says it itself, with what mends it
		list = append(list, s.elsewhere)
	}
	if e := slot.OnlyPrinted(s.info); e != nil {
		list = append(list, e)
	}
	if e := slot.Stranger(s.info); e != nil {
		list = append(list, e)
	}
	if s.locked != nil {
		list = append(list, s.locked)
	}
	if err := s.schema.Check(); err != nil {
		list = append(list, err)
	}
	if s.gapsDenied != nil {
		list = append(list, s.gapsDenied)
	}
	for _, g := range s.gaps {
		p := gapProblem(g)
		if g.Requested && g.Read == 0 && s.info.Active && s.info.RestartPinner != nil {
			p.hint = olderText(s.info.RestartPinner)
		} else if g.Requested && g.Read == 0 && s.info.Active && s.info.Unaged != nil {
			p.hint += ". " + unagedText(s.info.Unaged)
		}
		if s.elsewhere != nil {
			p.hint = `first stop the relay that publishes to another Kafka cluster: "walpost recover" would make it publish these events there`
		}
		list = append(list, p)
	}
	if s.older {
		list = append(list, olderProblem("slot", checkpoint.OlderHint))
	}
	refills := slices.ContainsFunc(s.gaps, func(g checkpoint.Gap) bool { return g.Requested }) && !s.info.Active
	if s.live != nil && (text(s.live.Reason) == relay.Misnamed || text(s.live.Reason) == sink.NotKept && refills) {
		list = s.live.addTo(list) // no other hint for these events helps
	} else {
		list = append(list, quarantineProblems(s.quarantine, s.gaps)...)
	}
	for _, e := range s.stranded {
		list = append(list, e)
	}
	list = append(list, deletedProblems(s.deletedTopics)...)
	if s.kafkaOnly.Events > 0 {
		list = append(list, &problem{text: s.kafkaOnly.String(), hint: checkpoint.KafkaOnlyHint})
	}
	if s.reused != nil {
		list = append(list, s.reused)
	}
	if s.slotErr == nil && !s.info.Active {
		hint := `start "walpost run"; if it runs, its log says why it does not stream`
		if s.live != nil {
			hint = "the instance that answers says why it does not stream, here or in its log"
		}
		if refills {
			hint = "nothing while a relay fills the gap: it takes the slot after that; else " + hint
		}
		list = append(list, &problem{"slot \"" + s.info.Name + "\" is not active: nothing is relayed, and the WAL it holds grows", hint, true})
	}
	if p := s.lateProblem(); p != nil {
		list = append(list, p)
	}
	if p := s.behindProblem(); p != nil {
		list = append(list, p)
	}
	if s.info.SyncStandby {
		list = append(list, &problem{text: slot.SyncStandbyText, hint: slot.SyncStandbyHint})
	}
	if s.info.WALStatus == "unreserved" {
		list = append(list, &problem{
			text: "slot \"" + s.info.Name + "\" holds more WAL than max_slot_wal_keep_size allows, and may be lost at the next checkpoint",
			hint: "raise max_slot_wal_keep_size and reload the server, then let the relay catch up",
		})
	}
	if s.wal.Stage >= guard.Urgent && (s.info.WALStatus != "unreserved" || s.wal.ByOther()) {
		list = append(list, &problem{text: walText(s.info, &s.wal), hint: s.wal.Hint(s.info)})
	}
	list = append(list, standbyProblems(s.standbys)...)
	return s.live.addTo(list)
}

// farBehind is the age of an event from which the alert WalpostEventsLate pages.
const farBehind = 5 * time.Minute

// behindProblem tells of events that are late, though the relay knows of no fault. It names the side that they wait for.
func (s *statusView) behindProblem() *problem {
	l := s.live
	if l == nil || !l.streaming || l.Reason != nil || l.LagSeconds == nil || *l.LagSeconds <= farBehind.Seconds() {
		return nil
	}
	hint := fmt.Sprintf("it publishes %.0f events a second: nothing, if the lag shrinks; else look at the load of the brokers, and at the network", l.PublishedSec)
	if l.InFlight == 0 && s.info.ActivePID != nil {
		hint = fmt.Sprintf("no event waits for Kafka now. PostgreSQL may be reading much WAL, as of a large transaction, which ends by itself. "+
			"This tells what it waits for: select wait_event from pg_stat_activity where pid = %d", *s.info.ActivePID)
	}
	return &problem{fmt.Sprintf("the relay is up to %s behind", time.Duration(*l.LagSeconds)*time.Second), hint, true}
}

// lateProblem tells of events that wait, where the relay that has the slot cannot be asked why.
func (s *statusView) lateProblem() *problem {
	if s.late.IsZero() || s.live != nil && s.live.streaming || slot.OnlyPrinted(s.info) != nil || slot.Stranger(s.info) != nil {
		return nil
	}
	hint := "ask that relay why: "
	if s.live != nil {
		hint = "the instance that answers here only waits for the slot; ask the one that has it: "
	}
	hint += holder(s.info) + `. "walpost status" tells it on that machine, and so does its log`
	if pid := s.info.ActivePID; pid != nil {
		hint += ". If that relay has ended, " + slot.SilentSenderHint(*pid)
	}
	return &problem{
		text:   fmt.Sprintf("events of slot %q wait: only what was committed before %s is known to be published", s.info.Name, s.late.UTC().Format(time.RFC3339)),
		hint:   hint,
		passes: true,
	}
}
