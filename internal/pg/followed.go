package pg

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/walpost/walpost/internal/base/problem"
)

// newestPrimary is the one to write to while a standby is read. It is none that is older than what the
// process has streamed from.
func newestPrimary(list []found, known Server) (best *found) {
	for _, f := range pick(list, func(f *found) bool {
		s := f.server
		return s != nil && s.Started != "" && !s.InRecovery && s.Timeline >= known.Timeline && s.sameCluster(known.SystemID)
	}) {
		if best == nil || f.server.Timeline > best.server.Timeline {
			best = f
		}
	}
	return best
}

// lookAtPrimaries is Newer for a session on a standby. That stays there: only it has the slot. Another primary is written
// to when the one of before is none any more. Where the standby does not follow the newest one, Elsewhere says so.
// Its error says that the standby was promoted: only a session on a primary looks for commits on the old one.
func (h *Hosts) lookAtPrimaries(ctx context.Context, current *session, ours *Server, known Server) error {
	all := survey(ctx, targets(ctx, h.dsn), h.application, "", func(*Server) bool { return false })
	if promoted := pick(all, func(f *found) bool { return f.server != nil && !f.server.InRecovery && f.server.same(ours) }); len(promoted) > 0 {
		timeline := promoted[0].server.Timeline
		h.follow(known, timeline)
		return &Error{Err: ErrNewerPrimary, Text: fmt.Sprintf("the standby at %s was promoted (timeline %d): streaming continues from that server", ours.Address, timeline)}
	}
	newest := newestPrimary(all, known)
	if newest == nil {
		return nil
	}
	var elsewhere error
	var follows int32
	if newest.server.Timeline > known.Timeline {
		if follows = timelineOf(ctx, current, h.application); follows > 0 && follows < newest.server.Timeline {
			elsewhere = notFollowed(newest.server, ours, follows)
		}
	}
	h.oldPrimaries.say(elsewhere)
	h.follow(known, follows)
	h.mu.Lock()
	defer h.mu.Unlock()
	if current.primary != nil && !slices.ContainsFunc(all, func(f found) bool {
		return f.server != nil && !f.server.InRecovery && current.writes != nil && f.server.same(current.writes)
	}) {
		current.primary, current.writes = Primary(newest.target.config), newest.server
	}
	return nil
}

// follow notes the timeline of the standby for Follows, if this process has streamed from an older one.
func (h *Hosts) follow(known Server, timeline int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if known.SystemID != "" && timeline > h.known.Timeline {
		h.follows, h.known.Timeline = timeline, timeline
	}
}

// Follows is the timeline of the standby that is streamed from, if it has followed a new primary or was promoted since the
// stream began; else zero. It is as old as the last Newer, and stays until the next stream begins.
func (h *Hosts) Follows() int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.follows
}

// timelineOf asks the server of a session. A standby tells its timeline only to a replication connection; zero: it does
// not answer.
func timelineOf(ctx context.Context, s *session, application string) int32 {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := ConnectReplication(ctx, ReplicationConfig(s.config, application))
	if err != nil {
		return 0
	}
	defer conn.Close(context.WithoutCancel(ctx))
	row, err := ask(ctx, conn, "IDENTIFY_SYSTEM", 2)
	if err != nil || row == nil {
		return 0
	}
	n, _ := strconv.ParseInt(string(row[1]), 10, 32)
	return int32(n)
}

func notFollowed(newest, ours *Server, follows int32) error {
	return &Error{
		Err: ErrTwoPrimaries,
		Text: fmt.Sprintf("%s is a newer primary (timeline %d), but the relay reads from the standby at %s, which follows timeline %d: events committed on the newer primary are not being published",
			newest.Address, newest.Timeline, ours.Address, follows),
		Fix: problem.Do("on the standby, point primary_conninfo to %s, or rebuild the standby from that server if it cannot follow", newest.Address).
			Else("If that server was promoted only for a test, stop it instead"),
	}
}
