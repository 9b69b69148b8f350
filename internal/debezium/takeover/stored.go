package takeover

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/offsets"
	"github.com/walpost/walpost/slot"
)

// Storage says where Debezium stores its position. At most one is set.
type Storage struct {
	File  string // of a standalone worker, or of Debezium Server
	Topic string // of Connect's workers
	Other string // a class that keeps it where it cannot be read from here
}

// Locate finds the storage in what was read of the connector's and the worker's
// files.
func Locate(report *connectorconfig.Report) Storage {
	file, topic := setting(report, "offset.storage.file.filename"), setting(report, "offset.storage.topic")
	switch class := setting(report, "offset.storage"); {
	case strings.HasSuffix(class, ".FileOffsetBackingStore"):
		return Storage{File: file}
	case strings.HasSuffix(class, ".KafkaOffsetBackingStore"):
		return Storage{Topic: topic}
	case class != "":
		return Storage{Other: class}
	case topic != "":
		return Storage{Topic: topic}
	}
	return Storage{File: file}
}

// KeepAlives says that Debezium confirms an idle server's keep-alives, so that the
// slot can be ahead of what it has stored.
func KeepAlives(report *connectorconfig.Report) bool {
	return strings.EqualFold(setting(report, "lsn.flush.mode"), "connector_and_driver")
}

// setting gives the value of a key that is set; one that is set again counts the
// last time.
func setting(report *connectorconfig.Report, key string) string {
	value := ""
	for _, e := range report.Entries {
		if e.Set && strings.TrimPrefix(e.Key, "debezium.source.") == key {
			value = strings.TrimSpace(e.Value)
		}
	}
	return value
}

// lookupTimeout bounds how long the offsets topic is read: the plan goes on
// without.
const lookupTimeout = 20 * time.Second

// serverConnector is what Debezium Server calls its connector: the type of its
// sink.
const serverConnector = "kafka"

// readStored reads the position. What keeps it from that is said in the result.
func readStored(ctx context.Context, opt *Options) (Stored, *offsets.Offset) {
	key := offsets.Key{Connector: opt.Spec.Name, Server: opt.Spec.Router.TopicPrefix}
	if opt.Spec.Server {
		key.Connector = serverConnector
	}
	s := Stored{State: StateUnknown, Connector: key.Connector}
	var found *offsets.Offset
	var err error
	switch {
	case opt.Storage.File != "":
		s.Place = "file " + opt.Storage.File
		var data []byte
		if data, err = opt.ReadFile(opt.Storage.File); err == nil {
			found, err = offsets.File(data, key)
		}
	case opt.Storage.Topic != "":
		s.Place = "topic " + opt.Storage.Topic
		found, err = fromTopic(ctx, opt, key)
	case opt.Storage.Other != "":
		s.Place = opt.Storage.Other
		s.Text = "walpost does not support this type of offset storage"
		return s, nil
	default:
		s.Text = "the offset storage is not configured: pass --worker, --offset-file or --offset-topic"
		return s, nil
	}
	switch {
	case err != nil:
		s.Text = err.Error()
	case found == nil:
		s.State, s.Text = StateNone, fmt.Sprintf("no offset is stored for connector %q with topic.prefix %q", key.Connector, key.Server)
	case found.Deleted:
		s.State, s.Connector, s.Text = StateNone, found.Connector, "the stored offset was deleted"
	default:
		s.Connector, s.Flushed, s.Delivered, s.Snapshot = found.Connector, found.Flushed(), found.Delivered(), found.Snapshot
		return s, found
	}
	return s, nil
}

// readCurrent is readStored, except that a position beyond the server's WAL counts as absent. It reads the end of the
// WAL last, because Debezium may still be running.
func readCurrent(ctx context.Context, conn *pgx.Conn, opt *Options) (Stored, *offsets.Offset) {
	s, o := readStored(ctx, opt)
	if o == nil {
		return s, nil
	}
	absent := Stored{Place: s.Place, Connector: s.Connector}
	switch info, err := slot.Inspect(ctx, conn, opt.Slot); {
	case err != nil:
		absent.State = StateUnknown
		absent.Text = "cannot compare the stored offset with the server's WAL: " + err.Error()
	case o.Delivered() > info.CurrentLSN:
		absent.State = StateNone
		absent.Text = fmt.Sprintf("the stored offset %s is beyond the end of this server's WAL (%s), so it comes from another server, as after a move by pg_dump",
			o.Delivered(), info.CurrentLSN)
	default:
		return s, o
	}
	return absent, nil
}

// published says whether Debezium has published the rows that were in the table
// before it made the slot. It makes the slot first, then publishes them, and
// stores its first position up to a minute later: a slot alone says nothing.
func (s *Stored) published(o *offsets.Offset, spec *connectorconfig.Spec) (published, known bool, why string) {
	const rows = "the rows that predate the slot"
	mode := " (snapshot.mode=" + spec.SnapshotMode + ")"
	switch {
	case o != nil && o.Snapshot:
		return false, true, "Debezium has not finished its snapshot: not all of " + rows + " are published"
	case o != nil && o.Incremental:
		return false, true, "Debezium has not finished an incremental snapshot: not all of its rows are published"
	case spec.SnapshotMode == "no_data":
		return true, true, "snapshot.mode=no_data publishes no existing rows"
	case o != nil && !o.Deleted:
		return true, true, "Debezium's stored position is after its snapshot"
	case s.State == StateNone:
		return false, false, "cannot determine whether Debezium has published " + rows + mode + ": " + s.Text
	}
	return false, false, "cannot determine whether Debezium has published " + rows + mode + ", because its stored position is unknown: " + s.Text
}

// Published says whether Debezium has published the rows that were in the table
// before it made the slot, whether that is known, and why. Of opt it uses what says
// where Debezium stores its position, and Slot.
func Published(ctx context.Context, conn *pgx.Conn, opt Options) (published, known bool, why string) {
	s, o := readCurrent(ctx, conn, &opt)
	return s.published(o, opt.Spec)
}

func fromTopic(ctx context.Context, opt *Options, key offsets.Key) (*offsets.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	values, err := opt.ReadTopic(ctx, opt.Storage.Topic, func(k []byte) bool {
		_, ok := key.Matches(k)
		return ok
	})
	if err != nil {
		return nil, err
	}
	var found *offsets.Offset
	for k, value := range values {
		name, _ := key.Matches([]byte(k))
		o, err := offsets.Value(name, value)
		if err != nil {
			return nil, err
		}
		if found != nil && !found.Deleted {
			if !o.Deleted {
				return nil, fmt.Errorf("several connectors with topic.prefix %q have stored offsets, such as %q and %q", key.Server, found.Connector, name)
			}
			continue
		}
		found = o
	}
	return found, nil
}

// explainLead returns the harmless reason for which the slot can be ahead of Debezium's stored position, or "".
// had reports that walpost has used the slot.
func explainLead(opt *Options, had bool) string {
	switch {
	case had:
		return "walpost has used the slot since then"
	case opt.KeepAlives:
		return "Debezium confirms an idle database's keep-alives (lsn.flush.mode=connector_and_driver)"
	case isOlderThan(opt.Spec, 3, 2):
		return "Debezium " + opt.Spec.Version + " can confirm a position before Kafka Connect has stored it"
	}
	return ""
}

// compare says what the stored position means for the slot. lead is the result of explainLead.
func (s *Stored) compare(info *slot.Info, lead string) []Finding {
	if info.ConfirmedFlushLSN == nil {
		return nil
	}
	at := *info.ConfirmedFlushLSN
	switch {
	case s.Snapshot:
		s.State, s.Text = StateUnknown, "it was stored in the middle of a snapshot"
		return nil
	case s.Delivered < at && s.Flushed < at:
		return s.behind(at, lead)
	case s.Flushed == at && s.Delivered <= at:
		s.State, s.Text = StateAgrees, "matches the slot's position"
	case s.Flushed == at:
		s.State = StateAgrees
		s.Text = fmt.Sprintf("matches the slot's position; later events that Debezium has published, up to at least %s, are skipped if they are found in Kafka", s.Delivered)
	default:
		s.State = StateAhead
		s.Text = fmt.Sprintf("Debezium has published up to %s and confirmed up to %s: events in between are skipped if they are found in Kafka",
			s.Delivered, at)
	}
	return nil
}

func (s *Stored) behind(at pglogrepl.LSN, lead string) []Finding {
	s.State = StateBehind
	between := fmt.Sprintf("Debezium's position is %s, but the slot is already at %s", s.Delivered, at)
	if lead != "" {
		s.Text = between + ": " + lead
		return nil
	}
	s.Text = between + ": a client other than Debezium has confirmed the range in between"
	return []Finding{{
		LevelFinding,
		between + ": another client has consumed or advanced the slot, so events committed in between will not be streamed",
		problem.If("those events are not in Kafka", "publish them from the table; Debezium would skip them silently"),
	}}
}
