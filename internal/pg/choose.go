package pg

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// found is what a look at one address gave.
type found struct {
	target target
	server *Server // nil: it did not answer
	err    error   // no answer, or not what target_session_attrs asks for
	second bool    // target_session_attrs takes it when there is nothing better
	slot   holding // asked only where there is target_session_attrs
	at     uint64  // the slot's confirmed position
}

// holding says what a server has of the slot. The greater, the better.
type holding int

const (
	absent holding = iota
	lost
	idle
	active
)

// holder is the server whose slot is to be read: the one that is read already, or that is furthest.
// A standby goes before one that was promoted. Nil: there is none.
func holder(list []found) *found {
	var best *found
	for _, f := range pick(list, func(f *found) bool { return f.slot != absent && (f.err == nil || !f.server.InRecovery) }) {
		if best == nil || cmp.Or(cmp.Compare(f.slot, best.slot), recovering(f)-recovering(best), cmp.Compare(f.at, best.at)) > 0 {
			best = f
		}
	}
	return best
}

func recovering(f *found) int {
	if f.server.InRecovery {
		return 1
	}
	return 0
}

// away says that the slot may be on a server that does not answer, where no other one has it.
func away(list []found, slot string) error {
	silent := pick(list, func(f *found) bool { return f.server == nil })
	if len(silent) == 0 || holder(list) != nil {
		return nil
	}
	return &Error{
		Err:  ErrSlotAway,
		Text: fmt.Sprintf("no reachable server has slot %q: it may be on %s, which does not respond", slot, addressesOf(silent)),
		Fix:  problem.Plain("start that server, or remove it from --dsn if it is permanently down"),
	}
}

// toPrimary leads from a standby that is gone to the primary.
var toPrimary = problem.Do("to read from the primary instead, remove target_session_attrs from --dsn").
	Or("if the slot was on a standby, %q recreates it", walpost.Recover)

// onlyPrimaryLeft is for a list without a usable server. It says that a primary answers, which the DSN does not ask for, and that others do not answer.
func onlyPrimaryLeft(list []found) error {
	primaries := pick(list, func(f *found) bool { return f.server != nil && !f.server.InRecovery && notChosen(f.err) })
	silent := pick(list, func(f *found) bool { return f.server == nil && SQLState(f.err) == "" })
	if len(primaries) == 0 || len(silent) == 0 {
		return nil
	}
	return &Error{
		Err:  ErrSlotAway,
		Text: fmt.Sprintf("no response from %s, and the primary at %s does not match target_session_attrs", addressesOf(silent), addressesOf(primaries)),
		Fix:  problem.Do("start the unreachable server").OrElse(toPrimary),
	}
}

func addressesOf(list []*found) string {
	names := make([]string, len(list))
	for i, f := range list {
		names[i] = f.target.address
	}
	return strings.Join(names, ", ")
}

// choose picks the server to use: the newest primary, or a standby where only standbys are
// asked for. Then it is the one with the slot, also when that was promoted since. It is nil when there is none. known is what the
// process has streamed from.
func choose(list []found, known Server) (*found, error) {
	usable := pick(list, func(f *found) bool { return f.err == nil && !f.second })
	if len(usable) == 0 {
		usable = pick(list, func(f *found) bool { return f.err == nil })
	}
	primaries := slices.DeleteFunc(slices.Clone(usable), func(f *found) bool { return f.server.InRecovery })
	if len(primaries) == 0 {
		if best := holder(list); best != nil {
			return best, nil
		}
		if len(usable) == 0 {
			return nil, nil
		}
		return usable[0], nil
	}
	// A cluster that this process has not streamed from matters only when there is
	// no other.
	if own := slices.DeleteFunc(slices.Clone(primaries), func(f *found) bool {
		return !f.server.sameCluster(known.SystemID)
	}); len(own) > 0 {
		primaries = own
	}
	best := primaries[0]
	for _, f := range primaries[1:] {
		if f.server.Timeline > best.server.Timeline {
			best = f
		}
	}
	for _, f := range primaries {
		if !f.server.same(best.server) && (!f.server.sameCluster(best.server.SystemID) || f.server.Timeline == best.server.Timeline) {
			return nil, twoPrimaries(best.server, f.server)
		}
	}
	return best, outdated(best.server, list, known)
}

// outdated says why a primary cannot be the newest one.
func outdated(best *Server, list []found, known Server) error {
	if known.SystemID != "" && best.sameCluster(known.SystemID) && best.Timeline > 0 && best.Timeline < known.Timeline {
		return stale(best, known.Timeline, "walpost has streamed from",
			problem.Do("restart walpost; %q then reports events that exist only in Kafka as unknown", walpost.VerifyNow))
	}
	for i := range list {
		if s := list[i].server; s != nil && s.InRecovery && s.SystemID != "" && s.SystemID == best.SystemID &&
			best.Timeline > 0 && s.Timeline > best.Timeline {
			return stale(best, s.Timeline, "the standby at "+s.Address+" follows", problem.Do("stop that standby, or rebuild it from this primary"))
		}
	}
	return nil
}

func pick(list []found, want func(*found) bool) []*found {
	var picked []*found
	for i := range list {
		if want(&list[i]) {
			picked = append(picked, &list[i])
		}
	}
	return picked
}
