package diagnose

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestIncidentAlerts checks that each incident gives one finding or note, with the value that its next step needs.
func TestIncidentAlerts(t *testing.T) {
	t.Parallel()
	fails := func(cause error) func(*Facts) {
		return func(f *Facts) {
			f.Unreachable = pg.Describe(cause)
			f.stalls(health.RefusalCode(f.Unreachable), f.Unreachable)
		}
	}
	tooLarge := func(limit int64) func(*Facts) {
		return func(f *Facts) {
			reason := checkpoint.QuarantineReason{Reason: sink.MessageTooLarge, Topic: "t", Events: 1, Largest: 5000}
			f.Quarantine = &checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{reason}}
			f.Topics = map[string]client.TopicSettings{"t": {MaxMessageBytes: limit}}
		}
	}
	topic := func(policy string, retention time.Duration, keptEvents bool) func(*Facts) {
		return func(f *Facts) {
			s := client.TopicSettings{Policy: policy, RetentionMillis: retention.Milliseconds()}
			f.Topics = map[string]client.TopicSettings{"t": s, "declared": s, "forever": {Policy: "delete", RetentionMillis: -1}}
			f.AddLossyTopics([]string{"declared"}, func(string) bool { return keptEvents }, "")
		}
	}
	for name, c := range map[string]struct {
		code        health.Code
		alert       health.Alert
		want, wrong string
		change      func(*Facts)
	}{
		"full disk":          {health.DiskFull, health.Page, "pg_wal", "", fails(&pgconn.PgError{Code: "53100"})},
		"another class":      {health.PostgresRefuses, health.Page, "read only sql transaction", "", fails(&pgconn.PgError{Code: "25006"})},
		"server certificate": {health.CertificateExpired, health.Page, "sslrootcert", "", fails(x509.CertificateInvalidError{Reason: x509.Expired})},
		"client certificate": {health.CertificateExpired, health.Page, "sslcert", "", fails(&net.OpError{Op: "remote error", Err: errors.New("tls: expired certificate")})},
		"unknown CA":         {health.PostgresTLS, health.Page, "sslrootcert", "", fails(x509.UnknownAuthorityError{})},
		"small topic":        {health.Quarantined, health.Ticket, "max.message.bytes=100000", "", tooLarge(1000)},
		"restored limit":     {health.Quarantined, health.Ticket, "quarantine retry", "max.message.bytes", tooLarge(1 << 20)},
		"compaction":         {health.TopicCompacted, health.Page, "--entity-name t ", "", topic("compact", time.Minute, true)},
		"short retention":    {health.TopicRetention, health.Page, "--entity-name t ", "", topic("delete", time.Minute, true)},
		"always compacted":   {health.TopicLossy, health.Ticket, "--entity-name t ", "", topic("compact,delete", time.Hour, false)},
		"meant to compact":   {health.TopicLossy, health.Ticket, "topics.lossy", "", topic("compact", time.Hour, false)},
		"expiring certificate": {health.CertificateExpiring, health.Ticket, RenewBroker, "", func(f *Facts) {
			f.NoteExpiry(health.Postgres, RenewServer, &x509.Certificate{NotAfter: noon.AddDate(0, 1, 0)})
			f.NoteExpiry(health.Kafka, RenewBroker, &x509.Certificate{NotAfter: noon.AddDate(0, 0, 3)})
		}},
		"hidden transaction": {health.WALNearLimit, health.Page, "pg_terminate_backend(4711)", "", func(f *Facts) {
			f.Slot.Unaged = &slot.Pinner{PID: 4711}
			f.WAL = guard.Judge(guard.Input{Slot: f.Slot, Budget: 1 << 20})
		}},
		"only the standby fails": {health.StandbyRelay, health.Ticket, "", "", func(f *Facts) {
			f.standsBy()
			f.stalls(health.PostgresUnreachable, syscall.ECONNREFUSED)
		}},
		"more junk topics than the summary lists": {health.Quarantined, health.Ticket, "1302 topics", "100", func(f *Facts) {
			f.Quarantine = &checkpoint.QuarantineSummary{Events: 1400, Unlisted: true, Totals: []checkpoint.QuarantineTotal{{Reason: sink.TopicMissing, Topics: 1302, Events: 1400}}}
			for i := range 100 {
				f.Quarantine.Reasons = append(f.Quarantine.Reasons, checkpoint.QuarantineReason{Reason: sink.TopicMissing, Topic: fmt.Sprint("junk", i), Events: 1})
			}
		}},
		"junk topics": {health.Quarantined, health.Ticket, "60", "junk", func(f *Facts) {
			f.Quarantine = &checkpoint.QuarantineSummary{Events: 60}
			for i := range 60 {
				f.Quarantine.Reasons = append(f.Quarantine.Reasons, checkpoint.QuarantineReason{Reason: sink.TopicMissing, Topic: fmt.Sprint("junk", i), Events: 1})
			}
		}},
	} {
		f := healthyFacts()
		c.change(f)
		r := Diagnose(f)
		all := slices.Concat(r.Findings, r.Notes)
		if len(all) != 1 || all[0].Code != c.code || all[0].Alert() != c.alert {
			t.Errorf("%s: want only %s as a %s, got %+v", name, c.code, c.alert, all)
		} else if shown := all[0].Cause + all[0].Next.String(); !strings.Contains(shown, c.want) || c.wrong != "" && strings.Contains(shown, c.wrong) {
			t.Errorf("%s: want %q and not %q in %q", name, c.want, c.wrong, shown)
		}
	}
}

func TestForecastOnlyWhileWALAccumulates(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	f.WAL = guard.Verdict{Limit: "slot", Share: .1, Left: 3 * time.Hour}
	if r := Diagnose(f); r.Verdict.Code != OK || strings.Contains(r.WAL, f.WAL.String()) {
		t.Errorf("healthy: %s, %s", r.Verdict.Code, r.WAL)
	}
	f.stalls(health.KafkaUnreachable, kafkaDown)
	if r := Diagnose(f); !strings.Contains(r.WAL, f.WAL.String()) {
		t.Errorf("stalled: %s", r.WAL)
	}
}

func TestSurveyKeepsTopicFindingsWithoutKafka(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	f.Relay.Findings = []StatusFinding{{Code: health.TopicCompacted, Origin: health.Surveyed}}
	f.Topics = map[string]client.TopicSettings{"orders": {}}
	if f.RecallFindings(); len(Survey(f, nil)) > 0 {
		t.Error("the finding outlived its cause")
	}
	clear(f.Topics)
	if f.RecallFindings(); !list(Survey(f, nil)).has(health.TopicCompacted) {
		t.Error("the finding ended although Kafka did not answer")
	}
}

func TestKafkaMovedPages(t *testing.T) {
	t.Parallel()
	f := healthyFacts()
	f.Relay.Reason = new(health.KafkaMoved.String())
	if found := Running(f); len(found) != 1 || found[0].Code != health.KafkaMoved || found[0].Alert() != health.Page {
		t.Errorf("got %+v, want a page", found)
	}
}
