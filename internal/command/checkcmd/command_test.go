package checkcmd

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/diagnose/check"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// TestCheckSentences keeps the layout and the sentences of faults that the tests on real servers do not stage.
func TestCheckSentences(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	certificate := func(name string, days int) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: now.AddDate(0, 0, days)}
	}
	ran, allowed := check.Outcome{Ran: true}, kafkafacts.Access{Allowed: 2}
	topic := func(name string, replicas, inSync, leaderless int, minInSync, policy string) kafkafacts.Topic {
		return kafkafacts.Topic{
			Name: name, Partitions: 6, Replicas: replicas, InSync: inSync, Leaderless: leaderless, Write: allowed, Read: allowed, DescribeConfigs: allowed,
			Configs: map[string]string{"min.insync.replicas": minInSync, "cleanup.policy": policy},
		}
	}
	connected := kafkafacts.Broker{
		Address: "a:9093", Advertised: true, Reached: kafkafacts.Connected, IPs: []string{"192.0.2.1"}, Remote: "192.0.2.1:9093", ClusterID: "one",
		TLSVersion: "TLS 1.3", Chain: []*x509.Certificate{certificate("a", 90), certificate("CA", 13)},
	}
	got := checkText(check.Join(
		check.JudgePostgres(check.PostgresFacts{
			Now: now, Address: "192.0.2.9:5432", Database: "shop", Role: "the relay", TLSVersion: "TLS 1.3", Version: "18.1", WALLevel: "logical",
			ServerChain: []*x509.Certificate{certificate("db", 15)}, ClientChain: []*x509.Certificate{certificate("relay", -1)},
			Server: ran, Replication: ran, WALLimit: ran, Capacity: check.Outcome{Ran: true, Err: errors.New("no replication slot\nis free")},
			TableNames: []string{"public.outbox"}, Tables: ran, Privileges: ran,
			Lacking:   []check.Privilege{{What: "select on public.outbox", Grant: `grant select on public.outbox to "the relay"`}},
			OwnTables: check.Object{NeverCreated: true},
			Objects:   []check.Object{{Kind: check.PublicationObject, Name: "walpost", NeverCreated: true}, {Kind: check.SlotObject, Name: "walpost", RelayCreates: true}},
		}),
		check.JudgeKafka(check.KafkaFacts{
			Now: now, Mechanism: "PLAIN", Username: "$ConnectionString", TransactionalID: "walpost-1-walpost", Group: "walpost-2", Sampled: true,
			Partitions: 6, ReplicationFactor: -1, Configs: map[string]string{"cleanup.policy": "compact,delete"},
			Cluster: kafkafacts.Cluster{
				Brokers: []kafkafacts.Broker{
					connected,
					{Address: "b:9093", Advertised: true, Reached: kafkafacts.DNS, Err: errors.New("no such host")},
					{Address: "old:9093", Reached: kafkafacts.DNS, Err: errors.New("no such host")},
				},
				TransactionalID: kafkafacts.Access{Allowed: 1, Denied: []string{"c:9093"}},
				Topics: []kafkafacts.Topic{
					topic("sound", 3, 3, 0, "2", "delete"), topic("leaderless", 3, 0, 1, "2", "delete"), topic("lagging", 3, 1, 0, "2", "delete"),
					topic("single", 1, 1, 0, "1", "delete"), topic("lax", 3, 3, 0, "1", "delete"), topic("compacted", 3, 3, 0, "2", "compact"),
					{Name: "missing", Missing: true},
					{Name: "hidden", Hidden: true, Write: kafkafacts.Access{Denied: []string{"a:9093"}}, Read: kafkafacts.Access{Denied: []string{"a:9093"}}},
				},
			},
		}),
		check.JudgeRegistries([]check.RegistryFacts{
			{Converter: "value", Address: "https://one/", Err: errors.New("connection refused")}, {Converter: "value", Address: "https://two/"},
		}),
	), true)
	const golden = "testdata/check.golden"
	if *update {
		must.OK(t, os.WriteFile(golden, []byte(got), 0o644))
	}
	want, err := os.ReadFile(golden)
	must.OK(t, err)
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s differs; -update rewrites it:\n%s", golden, diff)
	}
}

// TestPassesOnRequest checks that only the passes are hidden, and that a skipped check keeps the title of its part.
func TestPassesOnRequest(t *testing.T) {
	t.Parallel()
	report := check.Report{
		Lines: []health.Finding{
			{Code: health.ParseCode("connection"), Part: health.Postgres, Severity: health.Pass},
			{Code: health.ParseCode("wal_limit"), Part: health.Postgres, Severity: health.Warn},
			{Code: health.ParseCode("privileges"), Part: health.Postgres, Severity: health.Fail},
			{Code: health.ParseCode("broker_tcp"), Part: health.Kafka, Severity: health.Pass},
		},
		NotChecked: []check.Skipped{{Code: "topic_acl", Part: health.Kafka}},
	}
	for _, showPasses := range []bool{false, true} {
		text := checkText(report, showPasses)
		for part, want := range map[string]bool{
			"connection": showPasses, "broker_tcp": showPasses, "--all": !showPasses,
			"wal_limit": true, "privileges": true, "topic_acl": true, "Kafka": true,
		} {
			if got := strings.Contains(text, part); got != want {
				t.Errorf("showPasses is %v, and %s is shown: %v\n%s", showPasses, part, got, text)
			}
		}
	}
}
