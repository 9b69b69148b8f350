package slot

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// OnStandby is what a server has of the slot that the DSN names beside the one that is read.
type OnStandby struct {
	Address string
	Usable  bool          // after a failover to it the relay goes on
	Behind  *int64        // bytes that its slot is behind; nil: there is none
	Err     error         // it did not answer, and nothing is known
	Fault   problem.Error // its Text is empty if nothing is wrong
	// HoldsWAL says that it has a slot which does not move, and holds more and more WAL there.
	HoldsWAL bool
	// Wanted says that an operator has set the servers up so that a failover keeps the slot.
	Wanted bool
	// Refuses says that it runs, and does not let the role in. It may be the primary by now, and nothing would tell.
	Refuses bool
}

// Wrong says that there is something to mend. A standby without the slot is right where no operator has
// set up failover slots.
func (s *OnStandby) Wrong() bool {
	return s.Refuses || s.Err == nil && s.Fault.Text != "" && (s.HoldsWAL || s.Wanted)
}

// LookAtStandbys looks at the slot on the standbys of the DSN. here is the slot that is read. Where that is one of a
// standby, another server may have a slot that no relay reads.
func LookAtStandbys(ctx context.Context, cfg *pgx.ConnConfig, application string, here *Info) (list []OnStandby) {
	drop := "on that server: select pg_drop_replication_slot(" + pg.QuoteLiteral(here.Name) + ")"
	if here.InRecovery {
		for _, address := range pg.OtherHolders(ctx, cfg, here.Name, application) {
			list = append(list, OnStandby{
				Address: address, Usable: true, HoldsWAL: true,
				Fault: problem.Error{Text: "has an unused slot of the same name, which retains WAL there", Fix: problem.Plain("if that slot is not needed, run " + drop)},
			})
		}
		return list
	}
	wanted := false
	for _, standby := range pg.Standbys(ctx, cfg, application) {
		s := OnStandby{Address: standby.Address, Err: standby.Err}
		if s.Err == nil {
			s.Err = s.look(ctx, standby.Config, application, here, drop)
		}
		if strings.HasPrefix(pg.SQLState(s.Err), "28") { // invalid authorization
			s.Refuses, s.Fault.Text = true, "it refuses the login, so walpost cannot determine whether it has become the primary and has unpublished events: "+pg.Describe(s.Err).Text
			s.Fault.Fix = problem.Plain("allow the role to log in on that server (pg_hba.conf, password, certificate), or remove the server from --dsn if it can never become the primary")
		}
		wanted = wanted || s.Wanted
		list = append(list, s)
	}
	for i := range list {
		list[i].Wanted = wanted
	}
	return list
}

// OnOlderPrimary is for a slot that the newest primary lacks. It says so where an older primary runs and has the slot; else it is nil.
// Only an operator knows which of the two the applications use.
func OnOlderPrimary(ctx context.Context, cfg *pgx.ConnConfig, name, application string) *problem.Error {
	for _, old := range pg.OlderPrimaries(ctx, cfg, application) {
		conn, err := pg.Connect(ctx, old.Config, application)
		if err != nil {
			continue
		}
		there, err := Inspect(ctx, conn, name)
		_ = conn.Close(context.WithoutCancel(ctx))
		if err == nil && there.Exists {
			return &problem.Error{
				Text: fmt.Sprintf("two primaries are running: the newer one lacks slot %q, and the older one at %s (timeline %d) has it", name, old.Address, old.Timeline),
				Fix: problem.Do("if applications use %s, for example after a test promotion, stop the newer primary or remove it from --dsn, "+
					"and restart the relay; nothing is lost", old.Address).
					Else("After a failover: stop %s, save the rows that exist only there, and run %q", old.Address, walpost.Recover),
			}
		}
	}
	return nil
}

func (s *OnStandby) look(ctx context.Context, cfg *pgx.ConnConfig, application string, primary *Info, drop string) error {
	conn, err := pg.Connect(ctx, pg.Expiring(cfg), application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	there, err := Inspect(ctx, conn, primary.Name)
	if err != nil {
		return err
	}
	var copies bool
	if err := conn.QueryRow(ctx, `select coalesce(current_setting('sync_replication_slots', true), 'off') = 'on'`).Scan(&copies); err != nil {
		return catalog.Describe("check whether the standby synchronizes slots", err)
	}
	s.judge(there, primary, copies, drop)
	return nil
}

// farBehind is more than a slot lags that its server or Patroni keeps up to date.
const farBehind = 1 << 30

// judge says what is wrong with the slot of a standby. copies says that the standby copies slots.
func (s *OnStandby) judge(there, primary *Info, copies bool, drop string) {
	failover := primary.Failover != nil && *primary.Failover
	s.Wanted = there.Exists || copies && failover
	if there.ConfirmedFlushLSN != nil && primary.ConfirmedFlushLSN != nil {
		s.Behind = new(max(int64(*primary.ConfirmedFlushLSN)-int64(*there.ConfirmedFlushLSN), 0))
	}
	const settings = "on that server, set sync_replication_slots = on, hot_standby_feedback = on, primary_slot_name, and a dbname in primary_conninfo; its log shows which is missing. " +
		"With Patroni or CloudNativePG, follow its recipe in docs/high-availability.md instead"
	switch {
	case !there.Exists && there.ServerVersion < 170000:
		s.Fault.Text, s.Fault.Fix = "the slot is missing", problem.Plain("configure Patroni to maintain the slot on standbys: see docs/high-availability.md#with-patroni")
	case !there.Exists:
		s.Fault.Text, s.Fault.Fix = "the slot is missing", problem.Plain(settings)
	case failover && there.Synced != nil && !*there.Synced:
		s.Fault.Text = "it has its own slot of the same name, possibly from when it was the primary, which retains WAL and blocks slot synchronization"
		s.Fault.Fix, s.HoldsWAL = problem.Plain(drop), true
	case there.WALStatus == "lost" || there.InvalidationCause != "":
		s.Fault.Text, s.Fault.Fix = "its copy of the slot is invalidated", problem.Plain(settings)
		if there.ServerVersion < 170000 {
			s.Fault.Fix = problem.Plain(drop + "; Patroni recreates the slot if it manages it")
		}
	case there.Temporary:
		s.Fault.Text, s.Fault.Fix = "the slot is not synchronized yet", problem.Plain("synchronization normally completes while the relay runs; otherwise check that server's log")
	case s.Behind != nil && *s.Behind > farBehind:
		s.Usable, s.HoldsWAL = true, true
		s.Fault.Text, s.Fault.Fix = "its slot is lagging far behind and retains WAL there", problem.Plain("check that the server is replicating from the primary; if no tool such as Patroni advances the slot, run "+drop)
		if there.Synced != nil && *there.Synced {
			s.Fault.Fix = problem.Plain("check that server's log for why slot synchronization is lagging")
		}
	default:
		s.Usable = true
	}
}
