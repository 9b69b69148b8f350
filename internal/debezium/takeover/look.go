package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/offsets"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Options of Look.
type Options struct {
	// OtherReaders returns init's warning about the readers of other slots, or nil. It is optional.
	OtherReaders func(ctx context.Context, conn *pgx.Conn, slot string) (*problem.Error, error)

	Config      *pgx.ConnConfig
	Application string
	Spec        *connectorconfig.Spec
	Slot        string
	Publication string
	Storage     Storage
	// KeepAlives says that Debezium confirms more than it has stored.
	KeepAlives bool
	// Snapshot is the answer to whether the rows from before the slot are published:
	// "initial" publishes those that Kafka lacks, "none" takes them to be published;
	// empty: it was not given.
	Snapshot string
	ReadFile func(path string) ([]byte, error)
	// ReadTopic gives the last value of each key that keep wants; nil is one that
	// was deleted.
	ReadTopic func(ctx context.Context, topic string, keep func(key []byte) bool) (map[string][]byte, error)
	Terminate bool          // Debezium's session will be ended
	Settle    time.Duration // how long walpost waits once the slot is free
	// Commands returns the commands that the steps print for a slot.
	Commands func(slot string) Commands
}

// ours is how the application_name of every walpost begins.
const ours = "walpost/"

// Look finds out what taking the slot over means, and changes nothing. Its error
// says that it could not find out, or that the configuration does not fit the
// database.
func Look(ctx context.Context, opt Options) (*Plan, error) {
	conn, err := pg.Connect(ctx, opt.Config, opt.Application)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := slot.CheckServer(ctx, conn); err != nil {
		return nil, err
	}
	p := &Plan{}
	if p.selected, err = start.Select(ctx, conn, opt.Spec); err != nil {
		return nil, err
	}
	p.Tables = p.selected.Outbox
	if p.Slot, err = slot.Inspect(ctx, conn, opt.Slot); err != nil {
		return nil, err
	}
	store := checkpoint.NewStore(opt.Config, opt.Slot, opt.Application)
	defer store.Close(context.WithoutCancel(ctx))
	if p.Protection, err = protect(ctx, conn, store); err != nil {
		return nil, err
	}
	if err := p.lookAtPublication(ctx, conn, &opt); err != nil {
		return nil, err
	}
	usable := p.lookAtSlot(opt.Config.Database, opt.Spec)
	if err := p.lookAtStored(ctx, conn, &opt); err != nil {
		return nil, err
	}
	if usable {
		p.lookAtBacklog(ctx, conn, &opt)
		if err := p.lookAtHolder(ctx, conn, &opt); err != nil {
			return nil, err
		}
		if err := p.lookAtOriginal(ctx, conn, &opt); err != nil {
			return nil, err
		}
	}
	if !p.Protection.Usable {
		p.find(LevelFinding, p.Protection.Text, problem.Do("once no decision is pending, the plan's steps show how to run init; events that Debezium has published are deduplicated either way"))
	}
	if err := p.lookAtOtherReaders(ctx, conn, &opt); err != nil {
		return nil, err
	}
	p.lookAtTransforms(opt.Spec)
	if opt.Spec.FlushManual {
		p.find(LevelNote, "lsn.flush.mode=manual: like Debezium, walpost confirms no LSN, so the slot retains WAL", problem.Do("set lsn.flush.mode=connector"))
	}
	slices.SortStableFunc(p.Findings, func(a, b Finding) int { return cmp.Compare(rank(a.Level), rank(b.Level)) })
	switch {
	case p.foreign(), p.DropsSlot && (opt.Terminate || p.Worst() != LevelDecision):
		p.copySteps(&opt)
	case p.Worst() != LevelDecision:
		p.steps(&opt)
	}
	return p, nil
}

// lookAtTransforms says where records do not tell which events they are.
func (p *Plan) lookAtTransforms(spec *connectorconfig.Spec) {
	switch {
	case spec.DropsID():
		if p.Protection.Usable {
			p.Protection.Text = "the checkpoint tables exist, but events have no id header: " + lostProtection
		}
		p.find(LevelFinding, "a transform drops the id header, so events cannot be deduplicated: in-flight events are published twice at takeover and whenever walpost is killed",
			problem.Do("remove id from the headers option of DropHeaders"))
	case spec.Stamps():
		fix := problem.Do("set table.field.event.timestamp and restart the connector before the takeover")
		if spec.SlotDropOnStop { // a restart would drop the slot
			fix = problem.Do("let consumers deduplicate by the id header")
		}
		p.find(LevelFinding, "a transform writes Debezium's current time into events, so events that Debezium has published but not confirmed are published twice",
			fix)
	}
}

func rank(l Level) int { return slices.Index([]Level{LevelDecision, LevelFinding, LevelNote}, l) }

func (p *Plan) find(level Level, text string, hint *problem.Remedy) {
	p.Findings = append(p.Findings, Finding{level, text, hint})
}

// decide turns a definite answer of the slot's package into a decision; other
// errors come back.
func (p *Plan) decide(err error) error {
	e, ok := catalog.Definite(err)
	if !ok || e.Kind == catalog.ErrServer || e.Kind == catalog.ErrDenied {
		return err
	}
	p.find(LevelDecision, e.Error(), e.Remedy())
	return nil
}

// lookAtSlot says whether the relay could stream from it.
func (p *Plan) lookAtSlot(database string, spec *connectorconfig.Spec) bool {
	anew := problem.Do("create a new slot with %q, and publish the rows that Kafka lacks with %q", walpost.Init, walpost.RunSnapshot)
	if !p.Slot.Exists {
		text := fmt.Sprintf("slot %q does not exist", p.Slot.Name)
		if spec.SlotDropOnStop {
			text += ": slot.drop.on.stop=true, so Debezium dropped it if it was stopped"
		}
		p.find(LevelDecision, text, anew)
		return false
	}
	if p.foreign() {
		p.find(LevelDecision, fmt.Sprintf("slot %q uses plugin %s, which walpost does not support", p.Slot.Name, p.Slot.Plugin),
			problem.Do("follow the steps to create a pgoutput slot that continues from Debezium's position without a gap"))
		return false
	}
	if err := slot.CheckSlot(p.Slot, database); err != nil {
		var hint *problem.Remedy
		if e, ok := catalog.Definite(err); ok {
			if hint = e.Remedy(); e.Kind == slot.ErrLost {
				hint = problem.Do("record that position and drop the slot (select pg_drop_replication_slot(%s)); then %s", pg.QuoteLiteral(p.Slot.Name), anew)
			}
		}
		p.find(LevelDecision, err.Error(), hint)
		return false
	}
	if p.Slot.WALStatus == "unreserved" {
		p.find(LevelFinding, "the slot retains more WAL than max_slot_wal_keep_size allows, and will be invalidated at the next checkpoint",
			problem.Do("raise max_slot_wal_keep_size and reload now, then take over"))
	}
	return true
}

func (p *Plan) lookAtPublication(ctx context.Context, conn *pgx.Conn, opt *Options) error {
	p.Publication.Name = opt.Publication
	var err error
	if p.Publication.Exists, err = catalog.FindPublication(ctx, conn, opt.Publication); err != nil {
		return err
	}
	if p.foreign() {
		spec := *opt.Spec
		spec.PublicationName, spec.PublicationAutocreate = opt.Publication, "filtered"
		p.Publication.Step, err = start.Publication(ctx, conn, &spec, p.selected)
		return err
	}
	if p.Publication.Exists == nil {
		if p.Slot.Exists {
			p.find(LevelDecision,
				fmt.Sprintf("publication %q does not exist, but slot %q does; a new publication would not apply to the slot's retained WAL", opt.Publication, opt.Slot),
				problem.Do("set publication.name to the slot's publication").
					Or("if it was dropped, the rows written since are not in the stream"))
		}
		return nil
	}
	spec := *opt.Spec
	spec.PublicationName = opt.Publication
	if p.Publication.Step, err = start.Publication(ctx, conn, &spec, p.selected); err != nil {
		return p.decide(err)
	}
	there := slices.Clone(p.Tables)
	if s := p.Publication.Step; s != nil {
		there = slices.DeleteFunc(there, func(t catalog.Table) bool { return slices.Contains(s.Added, t) })
		p.find(LevelFinding, s.Text, problem.Do("walpost does this at startup; publish earlier rows from the table if they are not in Kafka yet"))
	}
	published, err := catalog.CheckPublication(ctx, conn, opt.Publication, there)
	if err != nil {
		return p.decide(err)
	}
	if !published.AllTables {
		p.Publication.Others, err = catalog.OtherTables(ctx, conn, published)
	}
	return err
}

func (p *Plan) lookAtStored(ctx context.Context, conn *pgx.Conn, opt *Options) error {
	stored, o := readCurrent(ctx, conn, opt)
	p.Stored = stored
	published, known, why := stored.published(o, opt.Spec)
	p.snapshotUnknown = !known && !p.settled(o)
	switch {
	case p.Protection.Snapshot == checkpoint.SnapshotBegun:
		p.lookAtRows("walpost was stopped during its snapshot of the rows that predate the slot", opt.Snapshot)
	case !published && !p.settled(o) && !start.IsSnapshotEmpty(ctx, conn, opt.Spec, nil):
		p.lookAtRows(why, opt.Snapshot)
	case stored.State == StateUnknown && stored.Place != "" && o == nil:
		p.find(LevelNote, "Debezium's stored position was not compared with the slot: "+stored.Text, nil)
	}
	if o != nil {
		p.Findings = append(p.Findings, p.Stored.compare(p.Slot, explainLead(opt, p.Protection.Had))...)
	}
	if opt.Snapshot != "initial" || p.Protection.Snapshot == checkpoint.SnapshotDelivered {
		return nil
	}
	// The relay would refuse the snapshot only after Debezium has been stopped.
	beyond, err := start.Beyond(ctx, conn, opt.Spec, nil)
	if err != nil {
		return err
	}
	return p.decide(beyond.CheckSnapshot(ctx, conn, p.Tables))
}

// settled says that the rows from before the slot were dealt with when walpost had
// the slot before. A Debezium that is in its snapshot has begun again since.
func (p *Plan) settled(o *offsets.Offset) bool {
	return p.Protection.Had && (o == nil || !o.Snapshot && !o.Incremental)
}

// lookAtRows asks what is to become of the rows from before the slot, or says what
// the answer means.
func (p *Plan) lookAtRows(why, answer string) {
	switch answer {
	case "initial":
		p.find(LevelNote, why+": walpost first publishes all rows of the table that are missing from Kafka", nil)
	case "none":
		p.find(LevelNote, why+": the rows are assumed to be published and are skipped", problem.Do("%q can publish them later", walpost.Replay))
	default:
		hint := "if Debezium is taking its snapshot, let it finish; otherwise pass --snapshot initial to publish the rows missing from Kafka. For the alternative (--snapshot none), see docs/from-debezium.md"
		if p.Stored.State == StateUnknown && !p.Stored.Snapshot && p.Stored.Delivered == 0 {
			hint += ". To check Debezium's stored position instead, pass --worker, --offset-file or --offset-topic"
		}
		p.find(LevelDecision, why, problem.Plain(hint))
	}
}

// lookAtBacklog finds the first transaction that will come, if the slot is not in use.
func (p *Plan) lookAtBacklog(ctx context.Context, conn *pgx.Conn, opt *Options) {
	if p.Slot.Active {
		p.Unknown = "the slot is in use"
		return
	}
	if p.Publication.Exists == nil {
		p.Unknown = "the publication does not exist"
		return
	}
	if p.Worst() == LevelDecision {
		p.Unknown = "not checked while a decision is pending"
		return
	}
	if p.snapshotUnknown { // a preview counts as a read, which a relay takes as the sign of a finished snapshot
		p.Unknown = "not checked while Debezium's snapshot may be unfinished"
		return
	}
	first, err := slot.FirstUnconfirmed(ctx, conn, opt.Slot, opt.Publication, false)
	switch {
	case err == nil:
		p.FirstUnconfirmed = first
	case pg.SQLState(err) == pgerrcode.QueryCanceled:
		p.Unknown = "reading the slot timed out"
	case errors.Is(err, catalog.ErrInUse):
		p.Unknown = "the slot is in use"
	default:
		p.Unknown = err.Error()
	}
}

// maySignalSQL says whether pg_terminate_backend would be allowed.
const maySignalSQL = `
select case when r.rolsuper then (select rolsuper from pg_roles where rolname = current_user)
            else pg_has_role(a.usesysid, 'usage') or pg_has_role('pg_signal_backend', 'usage') end
  from pg_stat_activity a join pg_roles r on r.oid = a.usesysid where a.pid = $1`

func (p *Plan) lookAtHolder(ctx context.Context, conn *pgx.Conn, opt *Options) error {
	if isOurs(p.Slot) {
		p.find(LevelFinding, "another walpost instance is already using the slot: this instance would stand by until it stops", problem.Do("see %q", walpost.Status))
		return nil
	}
	p.lookAtDropOnStop(opt)
	if !p.Slot.Active || !opt.Terminate || p.DropsSlot || p.Slot.ActivePID == nil {
		return nil
	}
	var may bool
	err := pg.InquireRow(ctx, conn, maySignalSQL, *p.Slot.ActivePID).Scan(&may)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil // it has just gone
	case err != nil:
		return pg.Describe(err)
	case !may:
		p.find(LevelFinding, "walpost's role lacks the privilege to terminate the session that is using the slot",
			problem.Do("stop the connector, or grant pg_signal_backend to the role (only a superuser can terminate a superuser's session)"))
	}
	return nil
}
