package relay

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
)

// A copy of a database, such as one for tests, has everything that the original has: the
// system identifier, the slot, the checkpoint. A relay of the copy would take the
// transactional id, and end the original's relay. With a slot of another name, it would
// publish the original's events once more.
//
// Only the server is another one. So every relay tells in Kafka from which server it streams.
// A relay does not begin while another relay of the same database streams from another
// server. After a failover, a move or a restore there is no such relay.
//
// If both servers are primaries, one is a copy. The relay notes that in its database at once.
// Otherwise it would begin when the other relay is restarted, and cannot be seen for a moment.

// CopyDetector finds relays that stream from a copy of the database.
type CopyDetector interface {
	// Join gives the server from which another relay of the database streams, from any slot.
	// If there is none, other relays see this one from here on, until Leave. databaseID and
	// installation are those of the checkpoint. inVain says that the last relay has waited for
	// an answer in vain. serving says that the other server answers, and that both are primaries.
	Join(ctx context.Context, systemID, databaseID, installation string, inVain bool) (elsewhere string, serving bool)
	Leave()
	// Find looks for such a relay without becoming visible to it.
	Find(ctx context.Context, saved *checkpoint.Checkpoint) (OtherRelay, error)
	// Off says why relays of copies do not see each other, and whether Join has waited for that.
	Off() (why string, inVain bool)
	// Doubt notes in the database that no relay may start.
	Doubt(ctx context.Context, why string) error
}

// clonePatience is how long another relay may be there before this one calls the database a copy. The
// other relay may have lost its server, and notices that after about thirty seconds. Or this
// server was promoted, and the old one is stopped a moment later.
const clonePatience = 45 * time.Second

// OtherRelay is a relay of this database that streams from another server.
type OtherRelay struct {
	Server   string // empty: there is no such relay
	Serving  bool   // both servers are running primaries
	Promoted bool   // see IsPromoted
}

// IsPromoted reports whether this server may have replaced the one that wrote the checkpoint, which may be nil.
func IsPromoted(saved *checkpoint.Checkpoint, systemID string, timeline int32) bool {
	if saved == nil {
		return true
	}
	used := saved.Timeline != 0
	return saved.SystemID != "" && (saved.SystemID != systemID || used && saved.Timeline != timeline)
}

// CloneJudge decides whether a database is a clone, with or without a slot.
type CloneJudge struct {
	since time.Time // when the other relay was first seen
}

// Judge returns an error if there is another relay. It is final, and must be recorded, once a failover cannot explain it.
func (j *CloneJudge) Judge(now time.Time, other OtherRelay) (final bool, err error) {
	if other.Server == "" {
		j.since = time.Time{}
		return false, nil
	}
	if j.since.IsZero() {
		j.since = now
	}
	final = other.Serving && !other.Promoted || now.Sub(j.since) > clonePatience
	return final, &elsewhereError{streamsFrom(other.Server), final}
}

// InDoubt says why no relay starts on a database that may be a copy; nil: that is not so. c may be nil.
func InDoubt(c *checkpoint.Checkpoint) error {
	if c == nil || c.InDoubt == "" {
		return nil
	}
	return &elsewhereError{c.InDoubt, true}
}

// StreamsFrom says why nothing is published from a database while its relay streams from that other server.
func StreamsFrom(server string) error { return &elsewhereError{streamsFrom(server), true} }

func streamsFrom(server string) string {
	return "another relay of this database streams from " + server + ": one of the two databases is a clone, or was replaced by the other"
}

// TransactionalID is the same for all relays of one slot or cursor. A copy that is an installation
// of its own has another one. A slot's name is the only one of its server. Each database can have a
// cursor of one name, and a server that can only be polled may not tell its system identifier. c may be nil.
func TransactionalID(systemID, slotName string, c *checkpoint.Checkpoint) string {
	id := "walpost-" + systemID + "-" + slotName
	if checkpoint.IsCursor(slotName) && c != nil && c.DatabaseID != "" {
		id += "-" + c.DatabaseID
	}
	if c != nil && c.Installation != "" {
		id += "-" + c.Installation
	}
	return id
}

// copyCheck keeps the relay of a copy from publishing.
type copyCheck struct {
	*env
	judge CloneJudge
}

// check is called at the beginning of each session, before the relay fences others off.
func (c *copyCheck) check(ctx context.Context, h slot.History, saved *checkpoint.Checkpoint) error {
	if err := InDoubt(saved); err != nil {
		return err
	}
	if c.opt.CopyDetector == nil {
		return nil
	}
	promoted := IsPromoted(saved, h.SystemID, h.Timeline)
	if saved == nil {
		saved = &checkpoint.Checkpoint{}
	}
	server, serving := c.opt.CopyDetector.Join(ctx, h.SystemID, saved.DatabaseID, saved.Installation, stored.ParseInVain(saved.InVain).GroupCoordinator)
	return c.refuse(ctx, OtherRelay{Server: server, Serving: serving, Promoted: promoted})
}

// refuse returns the judge's error, and records a final one in the database.
func (c *copyCheck) refuse(ctx context.Context, other OtherRelay) error {
	final, clone := c.judge.Judge(c.now(), other)
	if final {
		if err := c.opt.CopyDetector.Doubt(ctx, clone.Error()); err != nil {
			c.log.Warn("cannot record that this database may be a clone", zap.Error(err))
		}
	}
	return clone
}

// findClone returns the error of a clone, or nil, for a relay that was refused before a session could check that. The
// refusal's advice would be wrong for a clone, and its cause may go away while the original's relay is not streaming.
func (r *Relay) findClone(ctx context.Context) error {
	if r.opt.CopyDetector == nil || r.kafka == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	saved, err := r.opt.Store.Load(ctx)
	if err != nil || saved == nil {
		return nil
	}
	if err := InDoubt(saved); err != nil {
		return err
	}
	reach, cancel := context.WithTimeout(ctx, 2*time.Second) // Find would wait for a Kafka that is down
	defer cancel()
	if _, err := r.kafka.ClusterID(reach); err != nil {
		return nil
	}
	other, err := r.opt.CopyDetector.Find(ctx, saved)
	if err != nil || !other.Serving { // with a standby on either side, the DSN may merely name the wrong host
		return nil
	}
	return r.copies.refuse(ctx, other)
}

func (c *copyCheck) off() (why string, inVain bool) {
	if c.opt.CopyDetector == nil {
		return "", false
	}
	return c.opt.CopyDetector.Off()
}

// sessionEnded lets the relay of another server begin: after a failover that is the right one. A migration is no such
// reason. The relay of a copy could begin in that moment, and this one would be taken for the copy.
func (c *copyCheck) sessionEnded(err error) {
	if !errors.Is(err, slot.ErrAltered) && !changesProtocol(err) {
		c.leave()
	}
}

func (c *copyCheck) leave() {
	if c.opt.CopyDetector != nil {
		c.opt.CopyDetector.Leave()
	}
}

// elsewhereError is what keeps a copy from publishing.
type elsewhereError struct {
	text  string
	final bool // it does not pass
}

func (e *elsewhereError) Error() string { return e.text }

// Remedy says what to do.
func (e *elsewhereError) Remedy() *problem.Remedy {
	return problem.Do("run %q if this database is the clone, or stop the other relay and run %q if it is the original",
		walpost.InitCopy, walpost.InitOriginal).
		Warn("A clone needs its own topics, and --reason WHY if it has an open gap or quarantined events, which it will never publish")
}
