package topology

import (
	"context"
	"crypto/rand"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// CopyDetector returns the detector of relays that stream from a copy of this database. kafka returns the relay's
// sink once that exists.
func (f *Follower) CopyDetector(kafka func() *sink.Kafka) relay.CopyDetector {
	return &copyDetector{Follower: f, kafka: kafka}
}

// copyDetector implements relay.CopyDetector. All relays of a database join one consumer group that reads no
// topic. A member's name holds its server's start time and its database, which tell a clone from the original, and
// the server's address for messages.
type copyDetector struct {
	*Follower
	kafka func() *sink.Kafka // returns nil for another sink
	leave func()             // nil: we are no member

	mu     sync.Mutex
	said   bool
	since  time.Time // of off
	off    string    // why others do not see us, or we do not see them
	inVain bool      // off is a fault that passes, and was waited for in vain
}

// lookTimeout bounds how long this protection may delay a start while Kafka answers.
const lookTimeout = 5 * time.Second

// coordinatorStart is how long a new cluster may take to elect a coordinator. Nothing is logged for that time.
const coordinatorStart = 30 * time.Second

var unnameable = regexp.MustCompile(`[^A-Za-z0-9.-]`)

// Join implements relay.CopyDetector.
func (h *copyDetector) Join(ctx context.Context, systemID, databaseID, installation string, inVain bool) (elsewhere string, serving bool) {
	here := h.Hosts.Here()
	if h.kafka() == nil || here == nil || here.Started == "" || h.leave != nil {
		return "", false
	}
	id := Group(systemID, databaseID, installation, h.Config.Postgres.Slot)
	wait := lookTimeout
	if _, waited := h.Off(); waited || inVain {
		wait /= 10
	}
	members, err := h.kafka().GroupMembers(ctx, id, wait)
	if ctx.Err() == nil {
		h.tell(ctx, id, err)
	}
	elsewhere, serving, err = askElsewhere(ctx, h.kafka(), id, path.Base(h.Application), members, here, h.Config.Postgres.Slot)
	if err != nil {
		h.Log.Debug("cannot query the other relay", zap.Error(err))
	}
	if elsewhere != "" {
		return elsewhere, serving
	}
	there, leave := context.WithCancel(context.WithoutCancel(ctx))
	var member sync.WaitGroup
	member.Go(func() {
		for here != nil {
			here = h.stay(there, id, here)
		}
	})
	h.leave = func() {
		leave()
		member.Wait()
	}
	return "", false
}

// Find implements relay.CopyDetector.
func (h *copyDetector) Find(ctx context.Context, saved *checkpoint.Checkpoint) (other relay.OtherRelay, err error) {
	conn, err := pg.Connect(ctx, h.Hosts.Config(), h.Application)
	if err != nil {
		return other, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	name := h.Config.Postgres.Slot
	here, err := pg.Identify(ctx, conn.PgConn())
	if here == nil || here.Started == "" {
		return other, err
	}
	info, err := slot.Inspect(ctx, conn, name)
	if err != nil {
		return other, err
	}
	group := Group(saved.SystemID, saved.DatabaseID, saved.Installation, name)
	other.Promoted = relay.IsPromoted(saved, info.SystemID, here.Timeline)
	other.Server, other.Serving, err = FindOtherRelay(ctx, h.kafka().Client(), group, here, name)
	return other, err
}

// memberCaller is the relay's sink or a command's client.
type memberCaller interface {
	CallMembers(ctx context.Context, group, caller string) (serves map[string]bool, err error)
}

// askElsewhere returns the server of a live member that streams from another server than here, or "". With an
// error it is unknown whether that member is alive.
func askElsewhere(ctx context.Context, kafka memberCaller, group, caller string, members []string, here *pg.Server, slot string) (server string, serving bool, err error) {
	name := firstElsewhere(members, nil, here, slot)
	if name == "" {
		return "", false, nil
	}
	serves, err := kafka.CallMembers(ctx, group, "_"+caller)
	if err == nil { // that member may have been killed, and another one live
		name = firstElsewhere(slices.Sorted(maps.Keys(serves)), serves, here, slot)
	}
	_, address, _ := strings.Cut(name, "_")
	address, _, _ = strings.Cut(address, beforeSlot)
	return strings.ReplaceAll(address, "_", ":"), serves[name] && !here.InRecovery, err
}

// firstElsewhere returns a member that streams from another server, preferring one whose server answers, or "".
func firstElsewhere(members []string, serves map[string]bool, here *pg.Server, slot string) (found string) {
	for _, name := range members {
		if isElsewhere(name, here, slot) && (found == "" || serves[name] && !serves[found]) {
			found = name
		}
	}
	return found
}

// RefuseCopy returns an error while a relay of this database streams from another primary. It is for commands that
// publish without a relay. If Kafka or the server cannot tell, the command goes on, as a relay does (I10).
func RefuseCopy(ctx context.Context, kafka *client.Client, conn *pgx.Conn, slot string, left *checkpoint.Checkpoint) error {
	here, _ := pg.Identify(ctx, conn.PgConn())
	if here == nil || left == nil {
		return nil
	}
	group := Group(left.SystemID, left.DatabaseID, left.Installation, slot)
	if server, serving, _ := FindOtherRelay(ctx, kafka, group, here, ""); serving { // no slot: a relay on a standby may be ours
		return relay.StreamsFrom(server)
	}
	return nil
}

// FindOtherRelay returns the server of a relay in the group that streams from another server than here, or "". serving
// reports that both servers are running primaries. On a standby, only a relay of the given slot counts.
func FindOtherRelay(ctx context.Context, kafka *client.Client, group string, here *pg.Server, slot string) (server string, serving bool, err error) {
	look, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	members, err := kafka.GroupMembers(look, group, nil)
	if err != nil {
		return "", false, err
	}
	return askElsewhere(ctx, kafka, group, rand.Text(), members, here, slot)
}

// stay keeps the relay in the group until ctx ends. If PostgreSQL restarts or fails over during a snapshot, when
// there is no session to end, stay returns the new server. The relay must rejoin under that name, or others would
// take it for a clone's relay.
func (h *copyDetector) stay(ctx context.Context, id string, here *pg.Server) (now *pg.Server) {
	ctx, leave := context.WithCancel(ctx)
	moved := make(chan *pg.Server, 1)
	go func() {
		defer close(moved)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if now := h.Hosts.Here(); now != nil && now.Started != "" && now.Started != here.Started {
				moved <- now
				leave()
				return
			}
		}
	}()
	h.kafka().StayInGroup(ctx, id, memberName(here, h.Config.Postgres.Slot),
		func(ctx context.Context) bool {
			serves := h.Hosts.Serves(ctx, here)
			if !serves {
				h.look.Send() // the other relay waits for this one to move
			}
			return serves
		}, func(err error) { h.tell(ctx, id, err) })
	leave()
	return <-moved
}

// beforeDatabase separates the start time from the database. It never occurs in a time.
const beforeDatabase = "-"

// beforeSlot separates the address from the slot, which tells two relays of one server apart. It never occurs in
// an address.
const beforeSlot = ".."

// onStandby ends the name of a member that decodes on a standby. No slot has a hyphen in its name.
const onStandby = "..on-standby"

func memberName(here *pg.Server, slot string) string {
	name := here.Started + beforeDatabase + here.Database + "_" + unnameable.ReplaceAllString(here.Address, "_") + beforeSlot + slot
	if here.InRecovery {
		name += onStandby
	}
	return name
}

// Group is the same for all relays of a database, on its primary and on its standbys.
func Group(systemID, databaseID, installation, slot string) string {
	id := "walpost-" + databaseID
	if databaseID == "" {
		id = "walpost-" + systemID + "-" + slot
	}
	if installation != "" {
		id += "-" + installation
	}
	return id
}

// isElsewhere says whether a member streams from another server, or from another database of this
// one. One that only asks has no server in its name.
//
// The slots of one database may be on several standbys, and on their primary. So where one of the two
// servers is a standby, only a relay of the same slot counts.
func isElsewhere(name string, here *pg.Server, slot string) bool {
	name, standby := strings.CutSuffix(name, onStandby)
	if (standby || here.InRecovery) && !strings.HasSuffix(name, beforeSlot+slot) {
		return false
	}
	server, _, _ := strings.Cut(name, "_")
	started, database, _ := strings.Cut(server, beforeDatabase)
	return started != "" && (started != here.Started || database != here.Database)
}

// tell records whether this protection works, and warns once if it does not.
func (h *copyDetector) tell(ctx context.Context, id string, err error) {
	var why, reason string
	var hint *problem.Remedy
	if err != nil {
		reason, hint = h.kafka().Client().ExplainGroupError(ctx, id, err)
		why = reason + "; " + hint.String()
	}
	h.mu.Lock()
	if h.off == "" {
		h.since = time.Now()
	}
	h.off, h.inVain = why, err != nil && client.IsPassing(err)
	// The sink logs a failed login, which stops delivery too.
	first := !h.said && err != nil && !client.IsLoginFailure(client.Classify(err).Reason) && (!h.inVain || time.Since(h.since) > coordinatorStart)
	h.said = h.said || first
	h.mu.Unlock()
	if first {
		h.Log.Warn("clone detection is unavailable: a relay on a clone of this database would go unnoticed", zap.String("reason", reason), zap.Stringer("hint", hint))
	}
}

// Off implements relay.CopyDetector.
func (h *copyDetector) Off() (why string, inVain bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.off, h.inVain
}

// Leave implements relay.CopyDetector.
func (h *copyDetector) Leave() {
	if h.leave != nil {
		h.leave()
		h.leave = nil
	}
}

// Doubt implements relay.CopyDetector.
func (h *copyDetector) Doubt(ctx context.Context, why string) error { return h.Store.Doubt(ctx, why) }
