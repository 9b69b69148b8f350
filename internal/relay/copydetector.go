package relay

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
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
	// Off says why relays of copies do not see each other, and whether Join has waited for that.
	Off() (why string, inVain bool)
	// Doubt notes in the database that no relay may start.
	Doubt(ctx context.Context, why string) error
}

// ClonePatience is how long another relay may be there before this one calls the database a copy. The
// other relay may have lost its server, and notices that after about thirty seconds. Or this
// server was promoted, and the old one is stopped a moment later.
const ClonePatience = 45 * time.Second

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

// transactionalID is the same for all relays of one slot. A copy that is an installation
// of its own has another one. A slot's name is the only one of its server. Each database can have a
// cursor of one name, and a server that can only be polled may not tell its system identifier.
func (t *term) transactionalID(h slot.History, c *checkpoint.Checkpoint) string {
	return TransactionalID(h.SystemID, t.opt.SlotName, c)
}

// TransactionalID is the ID that the relays of a slot or cursor use. c may be nil.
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
	elsewhereSince time.Time // since when another relay streams from another server
}

// check is called at the beginning of each session, before the relay fences others off.
func (c *copyCheck) check(ctx context.Context, h slot.History, saved *checkpoint.Checkpoint) error {
	if err := InDoubt(saved); err != nil {
		return err
	}
	if c.opt.CopyDetector == nil {
		return nil
	}
	promoted := saved == nil || saved.SystemID != "" && (saved.SystemID != h.SystemID || saved.Timeline != 0 && saved.Timeline != h.Timeline) // 0: no relay has used this slot
	if saved == nil {
		saved = &checkpoint.Checkpoint{}
	}
	server, serving := c.opt.CopyDetector.Join(ctx, h.SystemID, saved.DatabaseID, saved.Installation, stored.ParseInVain(saved.InVain).GroupCoordinator)
	if server == "" {
		c.elsewhereSince = time.Time{}
		return nil
	}
	if c.elsewhereSince.IsZero() {
		c.elsewhereSince = c.now()
	}
	err := &elsewhereError{streamsFrom(server), false}
	if serving && !promoted || c.now().Sub(c.elsewhereSince) > ClonePatience {
		err.final = true
		if doubt := c.opt.CopyDetector.Doubt(ctx, err.text); doubt != nil {
			c.log.Warn("cannot record that this database may be a clone", zap.Error(doubt))
		}
	}
	return err
}

// explainMissingSlot returns the error of a clone in place of cause, if that is why the slot is missing: a backup
// contains no slot, and "walpost recover" would be the wrong advice. An automatic recovery has a stricter check.
func (r *Relay) explainMissingSlot(ctx context.Context, cause error) error {
	if r.opt.LogRecovery != nil || r.opt.CopyDetector == nil || r.kafka == nil || r.opt.Store == nil || !errors.Is(cause, slot.ErrNotFound) {
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	stored, err := r.opt.Store.Load(ctx)
	if err != nil || stored == nil {
		return cause
	}
	if err := InDoubt(stored); err != nil {
		return err
	}
	reach, cancel := context.WithTimeout(ctx, 2*time.Second) // Join would wait for a Kafka that is down
	defer cancel()
	if _, err := r.kafka.ClusterID(reach); err != nil {
		return cause
	}
	defer r.copies.leave()
	if server, serving := r.opt.CopyDetector.Join(ctx, stored.SystemID, stored.DatabaseID, stored.Installation, true); serving {
		return StreamsFrom(server)
	}
	return cause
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

// Hint says what to do.
func (e *elsewhereError) Hint() string {
	return `run "walpost init --copy" if this database is the clone, or stop the other relay and run "walpost init --original" if it is the original. ` +
		"A clone needs its own topics, and --reason WHY if it has an open gap or quarantined events, which it will never publish"
}
