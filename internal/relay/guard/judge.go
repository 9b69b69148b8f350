package guard

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/slot"
)

// Stage says how near the limit is.
type Stage int

// The stages.
const (
	Calm     Stage = iota
	Notice         // an operator should look at it today
	Urgent         // now; what writes WAL without need is put off
	Critical       // within the hour
	Release        // within minutes: the slot can be let go, if that is wanted
)

func (s Stage) String() string {
	return [...]string{"calm", "notice", "urgent", "critical", "release"}[s]
}

// entries are where the stages begin: at a time together with a share of the limit, or at a
// larger share.
var entries = [...]struct {
	left         time.Duration
	share, alone float64
}{
	Notice:   {24 * time.Hour, .25, .50},
	Urgent:   {4 * time.Hour, .50, .75},
	Critical: {time.Hour, .75, .90},
	Release:  {10 * time.Minute, .90, .97},
}

// A stage is left later than it is entered, so that it does not come and go.
const (
	leaveLeft  = 1.5
	leaveShare = .9
)

// Fault says who holds the WAL back.
type Fault string

// The faults.
const (
	NoFault     Fault = ""
	Ours        Fault = "slot"        // this slot is at fault: its relay lags, or does not run
	Transaction Fault = "transaction" // an open one: the relay has confirmed everything
	OtherSlot   Fault = "other_slot"
	Archiver    Fault = "archiver"
	KeepSize    Fault = "wal_keep_size"
)

// Input is what the monitor knows of the slot and of the WAL on the disk.
type Input struct {
	Slot   *slot.Info
	Budget int64   // of WAL that may be held back, by this slot and by others; 0: none
	Rate   float64 // at which the slot's part grows, in bytes a second
	Others float64 // at which that of the others does
	Before Stage   // of the last look
}

// Verdict says how near the WAL is to a limit, who is at fault, and whether it helps to release the slot.
type Verdict struct {
	Stage Stage
	// Limit is the one of which the larger share is used: slot or budget; empty: there is none.
	Limit string
	Share float64       // used part of Limit
	Left  time.Duration // time until Limit is reached; negative: it does not come nearer
	Rate  float64       // at which the used part grows, in bytes a second
	Fault Fault
	Lost  bool // the slot is
	// Others hold WAL beside the slot, as far as that is worth a word; the first one the most.
	Others []Holder
	// Helps says that a release saves the slot, or is needed for the WAL to go. Another slot that holds the same WAL does not count
	// against it: that may be the slot of another relay, and each would wait for the other.
	Helps bool
	// unread says that no relay reads the slot, and no old transaction is known. The server lets the WAL of one that has
	// ended go only when the slot is moved again.
	unread bool
}

// Holder keeps WAL on the disk.
type Holder struct {
	Who   Fault
	Bytes int64 // 0: not known
}

// Releases says that guard.on_critical: release lets the WAL go now.
func (v *Verdict) Releases() bool {
	return v.Stage == Release && (v.Fault == Ours || v.Fault == Transaction && v.unread) && v.Helps
}

// ByOther says that the limit is near because of another slot, the archiver or wal_keep_size.
func (v *Verdict) ByOther() bool {
	return v.Limit == "budget" && len(v.Others) > 0 && v.Fault == v.Others[0].Who
}

// Judge compares the WAL that is held back with both limits, and finds the stage. A stage that was
// reached at the last look is left only when there is clearly more room.
func Judge(in Input) Verdict {
	i := in.Slot
	v := Verdict{Left: -1, unread: !i.Active && i.RestartPinner == nil}
	v.Lost = i.Exists && (i.WALStatus == "lost" || i.RetainedBytes == nil)
	retained := int64(0)
	if i.Exists && !v.Lost {
		retained = *i.RetainedBytes
	} else {
		in.Rate = 0
	}
	if retained > little {
		v.Fault = holder(i)
	}
	if retained > 0 && i.LimitBytes != nil && i.SafeWALBytes != nil {
		v.consider("slot", retained, *i.SafeWALBytes, in.Rate)
	}
	v.Others = others(i)
	held := v.Others[0].Bytes
	kept := slices.ContainsFunc(v.Others, func(h Holder) bool { return h.Who != OtherSlot && h.Bytes >= retained/2 })
	more := held > retained+retained/4 // both may wait for the same transaction
	if in.Budget > 0 {
		rate := in.Rate
		if more {
			rate = in.Others
		}
		v.consider("budget", max(retained, held), in.Budget-max(retained, held), rate)
	}
	v.Helps = v.Limit == "slot" || !kept && !more
	v.Others = slices.DeleteFunc(v.Others, func(h Holder) bool {
		much := h.Bytes > little || in.Budget > 0 && float64(h.Bytes) >= entries[Notice].share*float64(in.Budget)
		return !much && (h.Who != Archiver || !failing(i))
	})
	if len(v.Others) > 0 && (more || v.Fault == NoFault) && (v.Limit != "slot" || v.Share < entries[Notice].share) {
		v.Fault = v.Others[0].Who
	}
	for s := Notice; s <= Release; s++ {
		e := entries[s]
		if s <= in.Before {
			e.left, e.share, e.alone = time.Duration(leaveLeft*float64(e.left)), leaveShare*e.share, leaveShare*e.alone
		}
		if v.Limit != "" && (v.Share >= e.alone || v.Share >= e.share && v.Left >= 0 && v.Left <= e.left) {
			v.Stage = s
		}
	}
	if v.Stage > Calm && v.Fault == NoFault && i.RetainedBytes != nil { // what is little elsewhere is much here
		v.Fault = holder(i)
	}
	return v
}

// consider takes a limit if a larger share of it is used than of the one before.
func (v *Verdict) consider(limit string, used, room int64, rate float64) {
	room = max(room, 0)
	share := 1.0
	if used+room > 0 {
		share = float64(used) / float64(used+room)
	}
	if v.Limit != "" && share <= v.Share {
		return
	}
	v.Limit, v.Share, v.Left, v.Rate = limit, share, -1, rate
	if rate > 0 {
		v.Left = time.Duration(min(float64(room)/rate, 1e8) * float64(time.Second))
	}
}

// little is what a slot holds back without a fault.
const little = 64 << 20

func failing(i *slot.Info) bool { return i.ArchiverFailed != nil && *i.ArchiverFailed }

// others says who may hold WAL beside the slot, and how much; the largest first.
func others(i *slot.Info) []Holder {
	list := []Holder{{OtherSlot, 0}, {Archiver, 0}, {KeepSize, min(i.WALKeepBytes, int64(i.CurrentLSN))}}
	if i.OtherSlotsMax != nil {
		list[0].Bytes = *i.OtherSlotsMax
	}
	if failing(i) && i.UnarchivedBytes != nil {
		list[1].Bytes = *i.UnarchivedBytes
	}
	slices.SortStableFunc(list, func(a, b Holder) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return list
}

// holder says who holds the slot's WAL, however little it is.
func holder(i *slot.Info) Fault {
	if i.LagBytes == nil || *i.LagBytes < *i.RetainedBytes/4 {
		return Transaction
	}
	return Ours
}

// String says it in one sentence; empty: there is nothing to say.
func (v *Verdict) String() string {
	if v.Limit == "" {
		return ""
	}
	what := map[string]string{"slot": "until the slot is lost", "budget": "until the WAL budget is used up"}[v.Limit]
	switch {
	case v.Left < 0:
		return fmt.Sprintf("%.0f %% of the limit for retained WAL", 100*v.Share)
	case v.Left > 1000*time.Hour:
		return "more than 1000 hours " + what
	case v.Left > time.Hour:
		return fmt.Sprintf("%.0f hours %s", v.Left.Hours(), what)
	}
	return fmt.Sprintf("%.0f minutes %s", v.Left.Minutes(), what)
}

// Hint is what to do about it, by whose fault it is.
func (v *Verdict) Hint(i *slot.Info) *problem.Remedy {
	switch v.Fault {
	case Transaction:
		if p := i.RestartPinner; p != nil && p.Prepared != "" {
			return problem.Do("the relay is up to date, but the prepared transaction %q retains WAL: %s", p.Prepared, p.End())
		} else if p != nil {
			return problem.Do("the relay is up to date, but the transaction of PID %d (%s) retains WAL: finish it, or %s", p.PID, p.Application, problem.Literal(p.End()))
		}
		if !i.Active {
			return problem.Do("start %q: little is left to publish, but PostgreSQL releases WAL only while the slot is consumed", walpost.Run)
		}
		if p := i.Unaged; p != nil {
			return problem.Do("if the oldest open transaction, of PID %d (%s), persists, finish it, or %s", p.PID, p.Application, problem.Literal(p.End())).
				Warn("It may retain the WAL, but this role needs pg_read_all_stats to see its age")
		}
		return problem.Do("unless the next checkpoint releases the WAL, check pg_stat_activity on the primary as a superuser").
			Then("The relay is up to date, and its role sees no old transaction")
	case OtherSlot:
		return problem.Do("start the consumer of slot %q", i.OtherSlot).
			Or("if it is retired, see docs/operator-commands.md#drain-and-drop")
	case Archiver:
		return problem.Do("check the PostgreSQL log for why archive_command or archive_library fails; the WAL is released once archiving works again")
	case KeepSize:
		return problem.Do("lower wal_keep_size, and reload the server; standbys with a slot do not need it")
	}
	if i.Active {
		return problem.Do("the relay is not keeping up: check %q for the cause, or %s", walpost.Status, v.RaiseLimit())
	}
	return problem.Do("start %q, or %s", walpost.Run, v.RaiseLimit())
}

// RaiseLimit returns the hint that names the setting which limits the retained WAL.
func (v *Verdict) RaiseLimit() string {
	setting := "max_slot_wal_keep_size"
	if v.Limit == "budget" {
		setting = "guard.wal_budget"
	}
	return "raise " + setting + ", if the disk has room"
}
