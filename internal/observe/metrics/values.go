package metrics

import (
	"strconv"
	"time"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// sample is one gauge's value.
type sample struct {
	name   string
	value  float64
	labels []string
}

// samples are the gauges of one scrape.
type samples []sample

func (l *samples) add(name string, value float64, labels ...string) {
	*l = append(*l, sample{name, value, labels})
}

// addTime gives no series for the zero time, which is unknown.
func (l *samples) addTime(name string, t time.Time) {
	if !t.IsZero() {
		l.add(name, float64(t.UnixMicro())/1e6)
	}
}

// addBytes gives no series for nil, which is unknown.
func (l *samples) addBytes(name string, n *int64) {
	if n != nil {
		l.add(name, float64(*n))
	}
}

// addRelay adds the gauges of a relay's snapshot. With hideTopics, the series of topics are summed under "other".
func (l *samples) addRelay(s *health.Snapshot, hideTopics bool) {
	for _, state := range health.States {
		l.add("state", truth(state == s.State), string(state))
	}
	l.add("ready", truth(s.Ready))
	seen := make(map[[2]string]bool)
	for _, f := range diagnose.OfRelay(s) {
		if labels := [2]string{f.Code.String(), string(f.Alert())}; !seen[labels] {
			seen[labels] = true
			l.add("finding", 1, labels[:]...)
		}
	}
	l.addProgress(s)
	l.addObstacles(s, hideTopics)
	l.addSource(s)
}

func (l *samples) addProgress(s *health.Snapshot) {
	l.add("slot_streaming", truth(s.SlotStreaming))
	if s.AgeKnown {
		l.add("oldest_unpublished_age_seconds", s.Age.Seconds())
		if !s.AgeAtLeast {
			l.addTime("published_through_timestamp_seconds", s.At.Add(s.ClockSkew).Add(-s.Age))
		}
	}
	l.addTime("last_event_timestamp_seconds", s.LastEventCommit)
	l.addTime("last_server_message_timestamp_seconds", s.LastServerMessage)
	if s.SkewKnown {
		l.add("clock_skew_seconds", s.ClockSkew.Seconds())
	}
	l.add("in_flight_events", float64(s.Sink.InFlightRecords))
	l.add("in_flight_bytes", float64(s.Sink.InFlightBytes))
	if s.Sink.LimitBytes > 0 {
		l.add("in_flight_limit_bytes", float64(s.Sink.LimitBytes))
	}
	if s.Received > 0 {
		l.add("received_position_bytes", float64(s.Received))
	}
	if s.LowWater > 0 {
		l.add("low_water_position_bytes", float64(s.LowWater))
	}
}

func (l *samples) addObstacles(s *health.Snapshot, hideTopics bool) {
	l.add("held_partitions", float64(s.Sink.HoldCount))
	l.add("poison", truth(s.Poison != nil))
	l.add("deleted_topics", float64(len(s.Sink.Deleted)))
	l.add("gaps", float64(len(s.Gaps)))
	unproven := 0.0
	for _, g := range s.Gaps {
		unproven += truth(g.Unproven())
	}
	l.add("gaps_unproven", unproven)
	l.add("maintenance", truth(s.Maintenance != nil))
	if s.Maintenance != nil {
		l.addTime("maintenance_end_timestamp_seconds", s.Maintenance.Until)
	} else if s.MaintenanceKnown {
		l.add("maintenance_end_timestamp_seconds", 0)
	}
	standby := s.State == health.WaitingForSlot // only the instance that has the slot keeps some values up to date
	if !standby {
		l.add("kafka_only_events", float64(s.KafkaOnly.Events))
		l.add("protection_off", truth(client.IsFenceFault(s.Sink.Protection.Fence)), "fence")
		l.add("protection_off", truth(s.Sink.Protection.Tail != ""), "tail")
		l.add("protection_off", truth(s.CheckpointOff != nil), "checkpoint")
		l.add("protection_off", truth(s.CopyOff != ""), "copy")
	}
	q := s.Quarantine
	if q == nil {
		return
	}
	l.add("quarantine_events", float64(q.Events-q.Behind), "refused")
	l.add("quarantine_events", float64(q.Behind), "held")
	l.addTime("quarantine_oldest_timestamp_seconds", q.Oldest)
	waiting := make(map[string]int64) // by label
	for _, r := range q.Reasons {
		if hideTopics {
			r.Topic = other
		}
		if r.WholeTopic && !standby {
			waiting[utf8Text(r.Topic)] += r.Events
		}
	}
	for topic, events := range waiting {
		l.add("topic_waiting_events", float64(events), topic)
	}
}

func (l *samples) addSource(s *health.Snapshot) {
	if c := s.Cursor; c != nil {
		l.add("cursor_lease", truth(c.Held))
		l.add("cursor_windows", float64(c.Windows))
		l.add("cursor_window_age_seconds", c.WindowAge.Seconds())
	}
	if s.PublicationOK != nil {
		l.add("publication_ok", truth(*s.PublicationOK))
	}
	if !s.SlotAt.IsZero() {
		l.add("postgres_poll_success", truth(s.SlotErr == nil))
		l.add("postgres_poll_seconds", s.SlotTook.Seconds())
		l.addTime("postgres_poll_timestamp_seconds", s.SlotAt)
	}
	if s.Slot != nil {
		l.addSlot(s.Slot)
	}
}

func (l *samples) addSlot(i *slot.Info) {
	if i.CurrentLSN > 0 {
		l.add("postgres_wal_position_bytes", float64(i.CurrentLSN))
	}
	l.addBytes("other_slots_retained_wal_bytes", i.OtherSlotsMax)
	if i.ArchiverFailed != nil {
		l.add("archiver_failing", truth(*i.ArchiverFailed))
	}
	l.add("slot_present", truth(i.Exists))
	if !i.Exists {
		return
	}
	l.add("slot_info", 1, i.Database, i.Plugin, flag(i.Failover), flag(i.Synced), flag(&i.TwoPhase), i.InvalidationCause)
	if i.ConfirmedFlushLSN != nil {
		l.add("confirmed_position_bytes", float64(*i.ConfirmedFlushLSN))
	}
	l.addBytes("slot_lag_bytes", i.LagBytes)
	l.addBytes("slot_retained_wal_bytes", i.RetainedBytes)
	l.addBytes("slot_safe_wal_bytes", i.SafeWALBytes)
	l.addBytes("slot_wal_limit_bytes", i.LimitBytes)
	if i.WALStatus != "" {
		for _, status := range []string{"reserved", "extended", "unreserved", "lost"} {
			l.add("slot_wal_status", truth(status == i.WALStatus), status)
		}
	}
	if i.RestartPinner != nil {
		l.add("slot_holder_age_seconds", i.RestartPinner.Age.Seconds())
	}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// flag as a label; empty when the server does not say.
func flag(b *bool) string {
	if b == nil {
		return ""
	}
	return strconv.FormatBool(*b)
}
