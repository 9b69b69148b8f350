package diagnose

import (
	"crypto/x509"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/relay/health"
)

// Hints for certificates near their end.
const (
	RenewServer      = "renew it on the server; if it is the CA, add its successor to sslrootcert"
	RenewClient      = "renew the certificate in sslcert"
	RenewBroker      = "renew it on the broker; if it is the CA, add its successor to kafka.tls.ca_file"
	RenewKafkaClient = "renew the certificate in kafka.tls.cert_file; a running relay rereads it"
)

// WeekOfRetention is Kafka's default.
const WeekOfRetention = "retention.ms=604800000"

// certificateNotice is how long before its expiry a certificate gets a warning.
const certificateNotice = 14 * 24 * time.Hour

// Expiry describes the certificate of a chain that expires first. The text is empty for an empty chain.
func Expiry(chain []*x509.Certificate, now time.Time) (text string, soon bool) {
	if len(chain) == 0 {
		return "", false
	}
	first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	name, end := first.Subject.String(), first.NotAfter.UTC().Format(time.RFC3339)
	switch left := first.NotAfter.Sub(now); {
	case left < 0:
		return fmt.Sprintf("certificate %q expired at %s", name, end), true
	case left < certificateNotice:
		return fmt.Sprintf("certificate %q expires in %s, at %s", name, words.Plural(int(left.Hours()/24), "day"), end), true
	}
	return fmt.Sprintf("certificate %q is valid until %s", name, end), false
}

// NoteExpiry adds a note if "walpost check" would warn of one of the certificates.
func (f *Facts) NoteExpiry(part health.Part, renew string, certificates ...*x509.Certificate) {
	if text, soon := Expiry(certificates, f.At); soon {
		note := health.NewFinding(health.CertificateExpiring, text, renew)
		note.Part = part
		note.Cause = note.Text
		f.Notes = append(f.Notes, note)
	}
}

// MayDiscard reports whether a topic's compaction or short retention is intended: it matches topics.lossy, or is an
// internal topic such as that of Debezium's heartbeats.
func MayDiscard(lossy []string, topic string) bool {
	return strings.HasPrefix(topic, "__") || slices.ContainsFunc(lossy, func(pattern string) bool {
		matches, _ := path.Match(pattern, topic) // the configuration has checked the pattern
		return matches
	})
}

// AddLossyTopics reports the Topics that discard events, unless that is intended. A topic that once kept its events is
// a finding. One that never did is probably meant to be so, and is a note. toolFlags completes the command in the hint.
func (f *Facts) AddLossyTopics(lossy []string, keptEvents func(topic string) bool, toolFlags string) {
	for _, rule := range []struct {
		code      health.Code
		applies   func(client.TopicSettings) bool
		text, fix string
	}{
		{health.TopicCompacted, client.TopicSettings.Compacts, "compaction keeps only the last event of each aggregate", "cleanup.policy=delete"},
		{health.TopicRetention, client.TopicSettings.ExpiresSoon, "retention.ms deletes events in less than an hour", WeekOfRetention},
	} {
		switched := map[bool][]string{}
		for _, topic := range slices.Sorted(maps.Keys(f.Topics)) {
			if rule.applies(f.Topics[topic]) && !MayDiscard(lossy, topic) {
				switched[keptEvents(topic)] = append(switched[keptEvents(topic)], topic)
			}
		}
		report := func(code health.Code, topics []string) health.Finding {
			alter := "kafka-configs.sh " + toolFlags + " --alter --entity-type topics --entity-name " + shell.Quote(topics[0]) + " --add-config " + rule.fix
			const accept = "if the setting is intended, list the topic in topics.lossy"
			correct := problem.Do(`run "%s", and republish deleted events with %q`, problem.Literal(alter), walpost.ReplayFrom)
			hint := correct.Or(accept)
			if code == health.TopicLossy { // ending an intended compaction would expire the last value of every key
				hint = problem.Do(accept).Else("otherwise %s", correct)
			}
			return health.NewFinding(code, rule.text+" in "+words.Plural(len(topics), "topic")+": "+words.FirstNames(topics), hint)
		}
		if topics := switched[true]; topics != nil {
			f.Found = append(f.Found, report(rule.code, topics))
		}
		if topics := switched[false]; topics != nil {
			f.Notes = append(f.Notes, report(health.TopicLossy, topics))
		}
	}
}

// IsRecalled reports whether RecallFindings handles a relay's findings with this code.
func IsRecalled(c health.Code) bool {
	return slices.Contains([]health.Code{health.TopicCompacted, health.TopicRetention, health.TopicLossy, health.CertificateExpiring, health.ProtectionOff, health.OtherSender}, c)
}

// withoutRecalled returns a copy of found without the findings that RecallFindings handles.
func withoutRecalled(found []health.Finding) []health.Finding {
	return slices.DeleteFunc(slices.Clone(found), func(f health.Finding) bool { return IsRecalled(f.Code) })
}

// RecallFindings repeats what the active relay last found, where this process could not make the check itself.
func (f *Facts) RecallFindings() {
	known, noted := f.OfActive, list(f.Notes)
	if f.Relay != nil {
		known = slices.Concat(known, f.Relay.reported())
	}
	for _, x := range known {
		switch {
		case len(f.Topics) == 0 && (x.Code == health.TopicCompacted || x.Code == health.TopicRetention):
			f.Found = append(f.Found, x)
		case len(f.Topics) == 0 && x.Code == health.TopicLossy, x.Code == health.OtherSender:
			f.Notes = append(f.Notes, x)
		case !f.besideActive() && (x.Code == health.CertificateExpiring || x.Code == health.ProtectionOff) && !noted.has(x.Code):
			f.Notes = append(f.Notes, x)
		}
	}
}
