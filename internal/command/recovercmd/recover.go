package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Options are the operator's choices.
type Options struct {
	Plan    bool
	from    string // the text of --from
	Wanted  checkpoint.Wanted
	GiveUp  string  // the reason; empty: the gaps are filled
	Confirm string  // the reason for closing unproven gaps, or empty
	Gaps    []int64 // empty: all
	Wait    time.Duration
	Offline bool
}

// Run fills or gives up gaps, or shows the plan.
func Run(ctx context.Context, a *command.App, f Options) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	owners := make(map[int64]string) // the share of each open gap, if there are several
	shares, err := a.SelectShares(ctx, cfg, func(conn *pgx.Conn, share string) (named bool, err error) {
		gaps, err := checkpoint.OpenGaps(ctx, conn, share)
		for _, g := range gaps {
			owners[g.ID], named = share, named || len(f.Gaps) == 0 || slices.Contains(f.Gaps, g.ID)
		}
		return named, err
	})
	if err != nil {
		return err
	}
	for _, id := range f.Gaps {
		if cfg.Postgres.Shares > 1 && owners[id] == "" {
			return cli.UsageError(fmt.Sprintf("--gap %d: no share has such an open gap", id), problem.Do("%q shows the gaps", walpost.Status))
		}
	}
	return a.RunShares(ctx, cfg, shares, command.Spec{Purpose: "recover", Server: command.SlotAndPrimary}, func(s *command.Session) error {
		r := &recovering{Session: s, flags: f, wanted: f.Wanted, info: s.SlotInfo}
		r.flags.Gaps = slices.DeleteFunc(slices.Clone(f.Gaps), func(id int64) bool { return owners[id] != s.Share })
		return r.run(ctx)
	})
}

func (r *recovering) run(ctx context.Context) (err error) {
	f := r.flags
	if err := r.examine(ctx); err != nil {
		return err
	}
	if f.Confirm != "" {
		return r.confirm(ctx)
	}
	if r.Config.Source != config.SourcePoll && len(r.gaps) == 0 && !r.info.Active && !errors.Is(r.slotErr, slot.ErrLost) {
		if state, err := status.ReadSnapshot(ctx, r.SlotConn, r.info, false); err != nil {
			return pg.Describe(err)
		} else if state != "" { // a slot created here would open a false gap
			return r.Say(fmt.Sprintf("no gap is open, so recover has nothing to publish; but the initial snapshot is %s; %q shows the next step",
				string(state), walpost.Status))
		}
	}
	if errors.Is(r.slotErr, slot.ErrNotFound) {
		if err := r.refuseNewSlot(ctx); err != nil {
			return err
		}
	}
	if f.GiveUp == "" {
		if _, err := r.RefuseInDoubt(ctx); err != nil { // no relay would come to fill the gap
			return err
		}
		if err := r.RefuseOtherKafka(ctx, r.Conn, r.info); err != nil {
			return err
		}
	}
	if f.Plan {
		r.warnOfDeleting(ctx)
	}
	if len(r.gaps) == 0 && !r.lacksSlot() {
		return r.noGap(ctx)
	}
	if !f.Plan || len(f.Gaps) > 0 { // a plan without --gap shows all gaps
		if err := r.choose(); err != nil {
			return err
		}
	}
	if f.GiveUp == "" {
		if err := r.refuseFrom(); err != nil {
			return err
		}
		if !r.wanted.From.IsZero() {
			if err := r.CheckTimeRange(ctx, r.Config.Retention.TimeColumn); err != nil {
				return err
			}
		}
		r.warnOfCapacity(ctx)
		r.warnOfOrder(ctx)
	}
	switch {
	case f.Plan:
		return r.print(ctx)
	case f.GiveUp != "":
		return r.Operate(ctx, command.Operation{Plan: r.givingUp(), Reason: f.GiveUp, GivesUp: true}, r.giveUp)
	}
	if err := r.refuseUnreadable(); err != nil {
		return err
	}
	before := r.quarantined(ctx)
	if err := r.Operate(ctx, command.Operation{Plan: r.steps(ctx)}, r.do); err != nil {
		return err
	}
	if more := r.quarantined(ctx) - before; more > 0 {
		return &problem.Error{Code: cli.Findings, Err: fmt.Errorf("%s went into quarantine during the recovery", words.Plural(more, "event")), Fix: toQuarantine}
	}
	return nil
}

// examine reads the gaps and the tables, and refuses a server or slot on which nothing can be recovered.
func (r *recovering) examine(ctx context.Context) (err error) {
	if r.info.InRecovery && r.Conn.PgConn().ParameterStatus("in_hot_standby") == "on" {
		return cli.UsageError("cannot determine whether events are missing in Kafka: only a standby responds, and gaps are recorded on the primary",
			"add the primary to --dsn, for the relay too, and check that it is running")
	}
	if r.given, err = connection.Postgres(r.Config); err != nil {
		return err
	}
	if err := r.look(ctx); err != nil {
		return err
	}
	return r.RefuseForeignSlot(ctx)
}

// refuseUnreadable is an error if the relay can read no outbox table, and warns if it can read only some.
func (r *recovering) refuseUnreadable() error {
	if hint := r.grants(); hint != "" && len(r.unread) < len(r.tables) {
		r.Warn("the relay has no permission to read some outbox tables, so their gaps stay open", problem.Plain(hint))
	} else if hint != "" {
		return &problem.Error{Code: cli.Usage, Err: errors.New("the relay has no permission to read the outbox for the backfill, so the missing events would be published after newer ones"), Fix: problem.Plain(hint)}
	}
	return nil
}

// refuseNewSlot is an error if the slot is missing for a reason that a new one would not fix: this is the wrong server,
// a clone, a relay that polls, or a misspelt name.
func (r *recovering) refuseNewSlot(ctx context.Context) error {
	name := r.Config.Postgres.Slot
	if two := slot.OnOlderPrimary(ctx, r.given, name, r.Application); two != nil {
		return &problem.Error{Code: cli.Decision, Err: two}
	}
	if err := refuseClone(ctx, r.Session); err != nil {
		return err
	}
	if err := r.ForgottenSource(ctx); err != nil {
		return err
	}
	return setup.CheckKnown(ctx, r.Conn, name, r.tables)
}

// warnOfDeleting warns if the application deletes its outbox rows. That is only advice, so a failed query is ignored.
func (r *recovering) warnOfDeleting(ctx context.Context) {
	if len(r.tables) == 0 {
		return
	}
	if names, _ := verify.DeletingTables(ctx, r.Conn, r.Config.Postgres.Slot, r.tables); len(names) > 0 {
		r.Warn(command.LostSlotText(names), problem.Do("stop deleting rows in the application, and let retention.published delete them once they are in Kafka"))
	}
}

// recovering is one run of recover.
type recovering struct {
	*command.Session
	given   *pgx.ConnConfig // all hosts of the DSN
	flags   Options
	wanted  checkpoint.Wanted
	info    *slot.Info
	slotErr error           // the slot is missing or lost
	tables  []catalog.Table // the configured ones, or those that a connector selects
	gaps    []checkpoint.Gap
	left    []int64       // open gaps that --gap does not name
	unread  []unreadable  // what the relay needs to read, and may not
	start   pglogrepl.LSN // of the slot that was made
	rows    int64         // to look at; 0: not known
	older   *slot.Pinner  // the transaction that the relay waits for
	relayed time.Time     // when a relay was last seen at work

	unaged      int32 // the PID of slot.Info.Unaged at the last look; 0: there was none
	unagedSince time.Time
}

func (r *recovering) look(ctx context.Context) (err error) {
	err = slot.CheckSlot(r.info, r.ConnConfig.Database)
	if err != nil && !errors.Is(err, slot.ErrNotFound) && !errors.Is(err, slot.ErrLost) {
		return err
	}
	r.gaps, err = checkpoint.OpenGaps(ctx, r.Conn, r.Config.Postgres.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) {
		if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
			return problem.WithHint(err, problem.Do("as the owner, run %q for this role, then try again; a restore may have left the privileges out", walpost.InitGrantRelay))
		}
		return problem.WithHint(err, problem.Do("%q creates the tables that store gaps", walpost.Init))
	}
	r.Source.DescribeGaps(r.gaps)
	r.slotErr = r.Source.Lost(r.info, r.ConnConfig.Database, r.gaps)
	if err == nil {
		err = r.findTables(ctx)
	}
	if err == nil {
		r.unread, err = r.findUnreadable(ctx)
	}
	return err
}

func (r *recovering) findTables(ctx context.Context) error {
	selected, err := r.Outbox.Select(ctx, r.Conn)
	r.tables = selected.Tables
	for _, t := range selected.Waiting.In(tables.Unpublished) {
		if !slices.Contains(r.tables, t.Name) {
			r.Warn("the plan does not include "+t.Name.String()+", which the publication lacks", problem.Do("the next relay adds and backfills that table, or reports it"))
		}
	}
	return err
}

// choose leaves the gaps that are meant. Where several are open, it takes none by itself to give it up: their
// events are others, and may be wanted. Nor does it fill them all where the events of one may not be wanted.
func (r *recovering) choose() error {
	if len(r.flags.Gaps) == 0 {
		return r.ask()
	}
	for _, id := range r.flags.Gaps {
		if !slices.ContainsFunc(r.gaps, func(g checkpoint.Gap) bool { return g.ID == id }) {
			return cli.UsageError(fmt.Sprintf("--gap: there is no open gap %d", id), problem.Do("%q shows the open gaps", walpost.RecoverPlan))
		}
	}
	r.gaps = slices.DeleteFunc(r.gaps, func(g checkpoint.Gap) bool {
		named := slices.Contains(r.flags.Gaps, g.ID)
		if !named {
			r.left = append(r.left, g.ID)
		}
		return !named
	})
	return nil
}

// ask is an error where --gap has to say which gap is meant.
func (r *recovering) ask() error {
	done, hint := "published", gaphint.Remedy
	if r.flags.GiveUp != "" {
		done, hint = "given up", func(g checkpoint.Gap) *problem.Remedy {
			return problem.Run(walpost.GiveUp.With(r.flags.GiveUp).ForGap(g.ID))
		}
	}
	if len(r.gaps) < 2 || r.flags.GiveUp == "" && (!r.gaps[0].Apart || r.Config.Messages()) {
		return nil
	}
	list := command.Problems{&problem.Error{Text: fmt.Sprintf("nothing was %s: %d gaps are open; select one with --gap", done, len(r.gaps))}}
	for _, g := range r.gaps {
		list = append(list, &problem.Error{Text: fmt.Sprintf("gap %d: %s", g.ID, gaphint.Describe(g)), Fix: hint(g)})
	}
	return &problem.Error{Code: cli.Decision, Err: list}
}

func (r *recovering) givingUp() (plan []string) {
	if r.needsSlot() {
		plan = append(plan, r.making())
	}
	for _, g := range r.gaps {
		plan = append(plan, fmt.Sprintf("close gap %d without publishing anything: %s", g.ID, gaphint.Describe(g)))
	}
	plan = append(plan, command.DeletesGivenUp(r.Config)...)
	return plan
}

func (r *recovering) lacksSlot() bool { return r.slotErr != nil }

// needsSlot says that what is given up has no end, because there is no slot: "walpost init" would note the same
// events once more.
func (r *recovering) needsSlot() bool {
	endless := func(g checkpoint.Gap) bool { return g.To == 0 && !g.Unconfigured() }
	return r.lacksSlot() && (len(r.gaps) == 0 || slices.ContainsFunc(r.gaps, endless))
}

func (r *recovering) giveUp(ctx context.Context, _ string) (string, error) {
	made := ""
	if r.needsSlot() {
		if err := r.makeSlot(ctx); err != nil {
			return "", err
		}
		made = r.Textf("; the new slot retains WAL until %q reads it; if no relay will run again, drop it with %q",
			walpost.Run, walpost.SlotDropWhy.With("retired"))
		if len(r.gaps) == 0 { // no relay had noted it before
			var err error
			if r.gaps, err = checkpoint.OpenGaps(ctx, r.Conn, r.Config.Postgres.Slot); err != nil {
				return "", pg.Describe(err)
			}
		}
	}
	for _, g := range r.gaps {
		if _, err := checkpoint.CloseGap(ctx, r.Conn, r.Config.Postgres.Slot, g.ID, checkpoint.ClosedGivenUp, r.flags.GiveUp); err != nil {
			return "", pg.Describe(err)
		}
	}
	// A gap that a replay has mended is closed in the same way as one whose events are lost. verify reads no messages and no marks.
	if !r.Config.Messages() && r.Config.Postgres.MarkColumn == "" {
		made += r.Textf("; events may still be missing: %q checks those whose rows are still in the table", walpost.VerifyNow)
	}
	return fmt.Sprintf("%s closed without publishing anything: %s%s", words.Plural(int64(len(r.gaps)), "gap"), r.flags.GiveUp, made), nil
}

func (r *recovering) do(ctx context.Context, _ string) (string, error) {
	if r.slotErr != nil {
		// A supervisor starts the relay again and again. A relay that found the slot and no request would stream newer events first.
		if !r.Config.Messages() {
			if _, err := checkpoint.RequestRefill(ctx, r.Conn, r.Config.Postgres.Slot, r.gaps, r.wanted); err != nil {
				return "", pg.Describe(err)
			}
		}
		if err := r.makeSlot(ctx); err != nil {
			return "", err
		}
		err := r.noteUnknown(ctx)
		if err == nil {
			r.gaps, err = checkpoint.OpenGaps(ctx, r.Conn, r.Config.Postgres.Slot)
		}
		if err != nil {
			return "", pg.Describe(err)
		}
		left := r.left
		if err := r.choose(); err != nil { // the gap of the slot is among them now
			return "", err
		}
		r.left = left // that gap is no secret
	}
	if r.Config.Messages() {
		return "", r.open(ctx)
	}
	n, err := checkpoint.RequestRefill(ctx, r.Conn, r.Config.Postgres.Slot, r.gaps, r.wanted)
	if err != nil {
		return "", pg.Describe(err)
	}
	if n == 0 && len(r.gaps) == 0 {
		return "nothing is known to be missing in Kafka", nil
	}
	if !r.flags.Offline {
		return r.await(ctx)
	}
	outcome, _, err := r.WithRelay(ctx, r.await)
	return outcome, err
}

// open says of logical messages that nothing can be published again.
func (r *recovering) open(ctx context.Context) error {
	gaps, err := checkpoint.OpenGaps(ctx, r.Conn, r.Config.Postgres.Slot)
	if err != nil {
		return pg.Describe(err)
	}
	var list command.Problems
	for _, g := range checkpoint.OfMessages(gaps) {
		list = append(list, command.GapProblem(g))
	}
	return &problem.Error{Code: cli.Findings, Err: list}
}

// noteUnknown notes a gap also where no checkpoint tells that events were published
// from the slot that is gone: it may never have been read, or by a relay without the
// rights for a checkpoint. Then all rows may be missing.
func (r *recovering) noteUnknown(ctx context.Context) error {
	if len(r.gaps) > 0 || r.start == 0 {
		return nil // a relay may have filled them by now
	}
	gaps, err := checkpoint.OpenGaps(ctx, r.Conn, r.Config.Postgres.Slot)
	if err != nil || len(gaps) > 0 {
		return err
	}
	return checkpoint.NoteGap(ctx, r.Conn, r.Config.Postgres.Slot, continuity.SlotUnknown(r.start, r.slotErr))
}

// makeSlot recreates the slot, unless a relay or another command has done that since this one began.
func (r *recovering) makeSlot(ctx context.Context) error {
	wasBroken := slot.CheckSlot(r.info, r.ConnConfig.Database) != nil
	return r.withSlotLock(ctx, func() error {
		if wasBroken && slot.CheckSlot(r.info, r.ConnConfig.Database) == nil {
			return nil
		}
		return r.replaceSlot(ctx, false)
	})
}

// withSlotLock waits until no other process is recreating or releasing the slot, inspects the slot again, and calls do.
// The lock has its own connection, which the server closes if this process freezes.
func (r *recovering) withSlotLock(ctx context.Context, do func() error) error {
	conn, err := pg.Connect(ctx, pg.Expiring(r.Conn.Config()), r.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for first := false; !first; {
		if first, err = guard.GoesFirst(ctx, conn, r.Config.Postgres.Slot); err == nil && !first {
			err = retry.Wait(ctx, 200*time.Millisecond)
		}
		if err != nil {
			return err
		}
	}
	if r.info, err = r.Source.Inspect(ctx, r.SlotConn); err != nil {
		return err
	}
	return do()
}

// replaceSlot drops a lost slot and does what init does, which also records the gap. With onlySlot it creates nothing else.
func (r *recovering) replaceSlot(ctx context.Context, onlySlot bool) error {
	if r.info.Exists && errors.Is(r.slotErr, slot.ErrLost) {
		if err := slot.Drop(ctx, r.SlotConn, r.Config.Postgres.Slot); err != nil {
			return err
		}
	}
	opt := r.Source.Desired(setup.Desired{
		Slot: r.Config.Postgres.Slot, Publication: r.Config.Postgres.Publication, Tables: r.tables,
		Failover: true, CheckTable: r.Outbox.CheckTable, Checkpoint: !onlySlot, KeepPublication: onlySlot,
		Wait: max(r.flags.Wait, slot.DefaultWait),
	})
	if err := r.ConnectorSetup(ctx, r.Config, &opt); err != nil {
		return err
	}
	set, _ := r.Outbox.Resolve(ctx, r.SlotConn, tables.ForSnapshot) // the set-up reports a problem that concerns all tables
	leftOut := set.In(tables.Unfit, tables.Refused).Names()
	readable := slices.DeleteFunc(slices.Clone(opt.Tables), func(t catalog.Table) bool { return slices.Contains(leftOut, t) })
	if len(readable) < len(opt.Tables) { // the backfill reports the others, which may be in the publication
		opt.Tables, opt.WiderPublication = readable, true
	}
	result, err := setup.Install(ctx, r.given, opt)
	if err != nil || result.StartLSN == "" { // Patroni may have created the slot meanwhile
		return err
	}
	if r.start, err = pglogrepl.ParseLSN(result.StartLSN); err != nil {
		return err
	}
	r.Note(fmt.Sprintf("recreated slot %q at %s", opt.Slot, result.StartLSN))
	return nil
}

// await waits until the relay has closed the gaps.
func (r *recovering) await(ctx context.Context) (string, error) {
	deadline := time.NewTimer(r.flags.Wait)
	defer deadline.Stop()
	p := cli.NewProgress(r.Stderr, nil)
	defer p.End()
	var held error
	if r.info.Active {
		r.relayed = time.Now()
	}
	for asked := time.Now(); ; {
		began := time.Now()
		said, done, err := r.progress(ctx, p)
		pause := retry.PollPause(time.Since(began), 500*time.Millisecond) // reading a gap is slow if it has many tables
		if done {
			r.awaitStream(ctx, p)
			r.awaitWaiting(ctx, p)
		}
		if err != nil || done {
			return said, err
		}
		if time.Since(asked) > pg.LongWait {
			held, asked = r.RelayStall(ctx), time.Now()
		}
		if held != nil {
			said = held.Error() + "; " + r.WithFlags(problem.RemedyOf(held))
		}
		p.Note(said)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-deadline.C:
			return "", command.NotDone(fmt.Sprintf("the gaps are still open after %s", r.flags.Wait), r.RelayStall(ctx), "")
		}
	}
}

// awaitStream waits until the relay that has filled the gaps streams again. It gave the slot back while it read the
// table, and "walpost status" would say in that moment that no relay runs.
func (r *recovering) awaitStream(ctx context.Context, p *cli.Progress) {
	if r.Running != nil { // the command's own relay ends now
		return
	}
	ctx, cancel := context.WithTimeout(ctx, betweenSessions)
	defer cancel()
	for {
		info, err := slot.Inspect(context.WithoutCancel(ctx), r.SlotConn, r.Config.Postgres.Slot)
		if err != nil {
			return
		}
		live := status.FetchLive(ctx, r.Config.Admin.Listen, info)
		if info.Active && (live == nil || live.Slot.Streaming && !live.StillLooking()) {
			return
		}
		p.Note("waiting until the relay streams again")
		if retry.Wait(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}

// split tells the gaps that are to be filled now from those that an operator has not seen in the plan. One that
// was noted since is filled, too, if the plan has all its rows. What the relay fills by itself is waited for.
func (r *recovering) split(open []checkpoint.Gap) (gaps, others []checkpoint.Gap) {
	oldest := checkpoint.OldestOf(r.gaps)
	for _, g := range open {
		if slices.Contains(r.left, g.ID) {
			continue
		}
		planned := slices.ContainsFunc(r.gaps, func(p checkpoint.Gap) bool { return p.ID == g.ID })
		within := g.Reason != checkpoint.AnotherKafka && checkpoint.OldestOf(append(slices.Clone(r.gaps), g)) == oldest
		if planned || within || g.Requested {
			gaps = append(gaps, g)
		} else {
			others = append(others, g)
		}
	}
	return gaps, others
}

func (r *recovering) progress(ctx context.Context, p *cli.Progress) (said string, done bool, err error) {
	open, err := checkpoint.OpenGaps(ctx, r.Conn, r.Config.Postgres.Slot)
	if err != nil {
		return "", false, pg.Describe(err)
	}
	gaps, others := r.split(open)
	for _, g := range gaps {
		if !g.Requested && g.Backfill.Ended() {
			return "", false, &problem.Error{Code: cli.Findings, Err: errors.New("the gap stays open: " + gaphint.DescribeBackfill(g)), Fix: gaphint.Remedy(g)}
		}
	}
	if len(gaps) == 0 {
		closed, err := checkpoint.LastClosed(ctx, r.Conn, r.Config.Postgres.Slot)
		if err != nil {
			return "", false, pg.Describe(err)
		}
		how := gaphint.DescribeClosed(closed)
		if len(others) > 0 {
			return "", false, &problem.Error{Code: cli.Findings, Err: fmt.Errorf("%s; but another gap was recorded in the meantime and is still open: %w", how, command.GapProblem(others[0])), Fix: gaphint.Remedy(others[0])}
		}
		return how + r.inQuarantine(ctx), true, nil
	}
	if !slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return !g.OutOfReach() }) {
		return "", false, &problem.Error{Code: cli.Findings, Err: errors.New(gaphint.Describe(gaps[0])), Fix: gaphint.Remedy(gaps[0])}
	}
	if slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return !g.Requested && !g.OutOfReach() }) { // noted since, or more is missing there
		if _, err := checkpoint.RequestRefill(ctx, r.Conn, r.Config.Postgres.Slot, gaps, r.wanted); err != nil {
			return "", false, pg.Describe(err)
		}
	}
	if read := gaps[0].Read; read > 0 {
		r.relayed = time.Now()
		p.Show("rows of the table", read, max(read, r.rows))
		return "the relay is backfilling the missing events", false, nil
	}
	info, err := slot.Inspect(ctx, r.SlotConn, r.Config.Postgres.Slot)
	if err == nil && info.InRecovery {
		err = info.FindOpenTransaction(ctx, r.Conn)
	}
	if err != nil {
		return "", false, err
	}
	if info.Active {
		r.relayed = time.Now()
	}
	if p := info.RestartPinner; p != nil && info.Active {
		if r.older == nil || r.older.PID != p.PID || r.older.Prepared != p.Prepared {
			r.older = p // said once, and not again with each second
		}
		return diagnose.OlderText(r.older), false, nil
	}
	if p := info.Unaged; p == nil || p.PID != r.unaged {
		if r.unaged, r.unagedSince = 0, time.Now(); p != nil {
			r.unaged = p.PID
		}
	} else if info.Active && time.Since(r.unagedSince) > pg.LongWait {
		return "the backfill has not started yet. " + diagnose.UnagedText(p), false, nil
	}
	if r.Running != nil || info.Active || strings.Contains(info.HolderApplication, "walpost") {
		return "the relay is backfilling the missing events", false, nil
	}
	if r.relayRuns(ctx, info) {
		return fmt.Sprintf("waiting for the running relay; %q shows its state", walpost.Status), false, nil
	}
	return fmt.Sprintf("waiting for a relay to backfill the missing events: start %q, or use --offline", walpost.Run), false, nil
}

// betweenSessions is how long a relay that was seen is taken to run. After a refill it waits, without the slot, until the server has counted deleted rows.
const betweenSessions = checkpoint.CountedWithin + 10*time.Second

// relayRuns says whether there is a relay, though none has the slot: it gives the slot back while it reads the table.
func (r *recovering) relayRuns(ctx context.Context, info *slot.Info) bool {
	return time.Since(r.relayed) < betweenSessions || status.FetchLive(ctx, r.Config.Admin.Listen, info) != nil
}

// quarantined counts the events there that do not wait for the backfill; 0 also where that is not known.
func (r *recovering) quarantined(ctx context.Context) int64 {
	q, _ := r.Quarantine(ctx)
	return q.Events - waitedForLoss(q)
}

var toQuarantine = problem.Do("%q shows the fix for each cause", walpost.Status)

// inQuarantine is what the outcome says of events that wait there; empty: none do. A gap is closed also when Kafka has refused its events.
func (r *recovering) inQuarantine(ctx context.Context) string {
	events := r.quarantined(ctx)
	if events == 0 {
		return ""
	}
	return r.Textf("; but the quarantine has %s, which may belong to the gap: %s", words.Plural(events, "event"), toQuarantine)
}
