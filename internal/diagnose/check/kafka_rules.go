package check

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
	"github.com/walpost/walpost/internal/kafka/placement"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// KafkaFacts is an inspected cluster with the configuration that it has to serve.
type KafkaFacts struct {
	kafkafacts.Cluster
	Now                 time.Time
	Mechanism, Username string

	TransactionalID, Group string   // their names
	Sampled                bool     // the outbox could be read for its topics, or did not need to be
	NotAllowed             []string // topics of outbox rows, or in use, that topics.allow excludes
	Lossy                  []string // topics.lossy
	Upgrade                UpgradeFacts

	Placement map[string]*placement.Sample // by topic; nil for a topic that could not be read

	Create                        bool // topics.create
	BrokerCreates                 bool // the relay asks the broker to auto-create topics
	Partitions, ReplicationFactor int  // of new topics; below 1 for the broker's default
	Configs                       map[string]string
}

// kafkaCheck judges one cluster.
type kafkaCheck struct {
	checkWriter
	KafkaFacts
	connected  []kafkafacts.Broker
	advertised int
}

// JudgeKafka judges the brokers, ACLs and topics.
func JudgeKafka(f KafkaFacts) Report {
	c := &kafkaCheck{checkWriter: checkWriter{part: health.Kafka}, KafkaFacts: f}
	for _, b := range f.Brokers {
		if b.Reached == kafkafacts.Connected {
			c.connected = append(c.connected, b)
		}
		if b.Advertised {
			c.advertised++
		}
	}
	if item := c.item("kafka_client_certificate", ""); f.CertificateErr != nil {
		item.problem(health.Fail, f.CertificateErr)
	} else if f.ClientCertificate != nil {
		item.certificate([]*x509.Certificate{f.ClientCertificate}, f.Now, diagnose.RenewKafkaClient)
	}
	for _, b := range f.Brokers {
		c.broker(b)
	}
	switch cluster := c.item("kafka_cluster", ""); {
	case len(c.connected) == 0:
		cluster.skip()
	case f.Err != nil:
		cluster.problem(health.Fail, f.Err)
	default:
		cluster.pass("cluster %q advertises %s and supports idempotent producers", c.connected[0].ClusterID, words.Plural(c.advertised, "broker"))
		f.Upgrade.reportCluster(c.item("cluster_in_use", ""), c.connected[0].ClusterID)
		if f.NoFence != "" {
			c.item("transactional_id_acl", "").pass("not needed: %s, so a frozen or killed relay can repeat events", f.NoFence)
		} else {
			c.optionalACL("transactional_id_acl", f.Cluster.TransactionalID, "Write", "transactional ID "+f.TransactionalID, "--transactional-id",
				"a crash duplicates the events in flight")
		}
		c.optionalACL("group_acl", f.Cluster.Group, "Read", "group "+f.Group, "--group", "the relay of a database clone can take over the topics")
		c.topics()
		return c.Report
	}
	for _, code := range []string{"transactional_id_acl", "group_acl", "topics"} {
		c.item(code, "").skip()
	}
	return c.Report
}

func (c *kafkaCheck) broker(b kafkafacts.Broker) {
	login := "no SASL login is configured, and none is required"
	if c.Mechanism != "" {
		login = "logged in with " + c.Mechanism
	}
	if c.Mechanism != "" && c.Username != "" {
		login += " as " + c.Username
	}
	stages := [...]struct{ code, seen string }{
		kafkafacts.DNS:   {"broker_name", "resolves to " + strings.Join(b.IPs, ", ")},
		kafkafacts.TCP:   {"broker_tcp", "connected to " + b.Remote},
		kafkafacts.TLS:   {"broker_tls", cmp.Or(b.TLSVersion, "TLS is not configured")},
		kafkafacts.Login: {"broker_login", login},
	}
	for i, stage := range stages {
		switch item, step := c.item(stage.code, b.Address), kafkafacts.Step(i); {
		case step < b.Reached:
			item.pass("%s", stage.seen)
		case step > b.Reached:
			item.skip()
		case b.Advertised:
			item.problem(health.Fail, fmt.Errorf("the cluster advertises this address: %w", b.Err))
		case len(c.connected) > 0:
			item.problem(health.Warn, fmt.Errorf("another bootstrap address works, but not this one: %w", b.Err))
		default:
			item.problem(health.Fail, b.Err)
		}
	}
	c.item("broker_certificate", b.Address).by(health.ByKafka).certificate(b.Chain, c.Now, diagnose.RenewBroker)
}

// tool starts a command line of one of Kafka's tools.
func (c *kafkaCheck) tool(name string) string {
	b := c.connected[0]
	line := name + " --bootstrap-server " + shell.Quote(b.Address)
	if c.Mechanism != "" || b.TLSVersion != "" {
		line += " --command-config admin.properties"
	}
	return line
}

// principal follows Kafka's default mapping. The subject of a token is not known.
func (c *kafkaCheck) principal() string {
	switch {
	case c.Mechanism != "":
		return "User:" + cmp.Or(c.Username, "PRINCIPAL")
	case c.ClientCertificate != nil:
		return "User:" + c.ClientCertificate.Subject.String()
	}
	return "User:ANONYMOUS"
}

func (c *kafkaCheck) allow(resource string, operations ...string) string {
	return c.tool("kafka-acls") + " --add --allow-principal " + shell.Quote(c.principal()) + " " + resource + " " + shell.Flags("--operation", operations)
}

// deniedOn names the brokers if they disagree.
func deniedOn(a kafkafacts.Access) string {
	if a.Allowed == 0 {
		return ""
	}
	return " by " + strings.Join(a.Denied, ", ")
}

// optionalACL judges an ACL without which the relay runs with less protection.
func (c *kafkaCheck) optionalACL(code string, access kafkafacts.Access, operation, resource, flag, consequence string) {
	item, fix := c.item(code, "").by(health.ByKafka), c.allow("--resource-pattern-type prefixed "+flag+" walpost-", operation)
	switch {
	case !access.Known():
		item.add(health.Warn, fmt.Sprintf("the brokers do not show whether %s on %s is allowed; without it, %s", operation, resource, consequence), fix)
	case len(access.Denied) > 0:
		item.add(health.Warn, fmt.Sprintf("%s on %s is denied%s, so %s", operation, resource, deniedOn(access), consequence), fix)
	default:
		item.pass("%s on %s is allowed by %s", operation, resource, words.Plural(access.Allowed, "broker"))
	}
}

func failUnless(excused bool) health.Severity {
	if excused {
		return health.Warn
	}
	return health.Fail
}

// failure returns the severity of a topic's fault, which is named by its quarantine reason.
func (c *kafkaCheck) failure(topic, fault string) health.Severity {
	return failUnless(c.Matched || c.Upgrade.excuses(topic, fault)) // a matched topic may belong to another application
}

func (c *kafkaCheck) topics() {
	failed := slices.DeleteFunc(slices.Clone(c.NotAllowed), func(topic string) bool { return c.Upgrade.excusesUnused(topic) })
	origin := "the outbox has rows for"
	if len(c.Upgrade.InUse) > 0 {
		origin = "the routing leads to"
	}
	switch item := c.item("topics", ""); {
	case len(c.NotAllowed) > 0:
		item.add(failUnless(len(failed) == 0), origin+" topics that topics.allow excludes: "+strings.Join(c.NotAllowed, ", "), "add them to topics.allow, or correct the routing")
	case !c.Sampled:
		item.skip()
	case len(c.Topics) == 0:
		item.add(health.Warn, "no topic was checked: no outbox row names one, and no visible topic matches the routing", "create the topics or insert an event, and run the check again")
	case c.Matched:
		item.pass("no outbox row names a topic; checked %s matching the routing", words.Plural(len(c.Topics), "existing topic"))
	default:
		item.pass("the routing leads to %s", words.Plural(len(c.Topics), "topic"))
	}
	for _, t := range c.Topics {
		failures := c.Count(health.Fail)
		c.topicACL(t, c.failure(t.Name, sink.TopicDenied))
		switch item := c.item("topic", t.Name).by(health.ByKafka); {
		case t.Hidden:
			item.skip()
		case t.Err != nil:
			item.problem(c.failure(t.Name, sink.Unavailable), t.Err)
		case t.Missing:
			c.missingTopic(item, t, c.failure(t.Name, sink.TopicMissing))
		default:
			c.existingTopic(item, t, c.failure(t.Name, sink.Unavailable))
			c.partitioner(t.Name)
		}
		if c.Count(health.Fail) > failures {
			failed = append(failed, t.Name)
		}
	}
	c.Upgrade.reportInUse(c.item("topics_in_use", ""), failed)
}

func (c *kafkaCheck) partitioner(topic string) {
	sample, tried := c.Placement[topic]
	switch item := c.item("partitioner", topic); {
	case !tried:
	case sample == nil:
		item.skip()
	case sample.Moving() > 0:
		item.problem(health.Warn, sample.Mismatch())
	case sample.Keys > 0:
		item.pass("the newest records match %s (%s sampled)", sample.Configured, words.Plural(sample.Keys, "key"))
	}
}

func (c *kafkaCheck) topicACL(t kafkafacts.Topic, failure health.Severity) {
	item, resource := c.item("topic_acl", t.Name).by(health.ByKafka), "--topic "+shell.Quote(t.Name)
	if !t.Write.Known() {
		item.add(health.Warn, "the brokers do not report which operations are allowed", c.tool("kafka-acls")+" --list --resource-pattern-type match "+resource)
		return
	}
	type need struct {
		operation   string
		access      kafkafacts.Access
		severity    health.Severity
		consequence string
	}
	needs := []need{{"Write", t.Write, failure, "nothing is published to the topic"}}
	if c.Create && (t.Missing || t.Hidden) {
		needs = append(needs, need{"Create", t.Create, failure, "the relay cannot create the topic"})
	}
	needs = append(needs,
		need{"Read", t.Read, health.Warn, "a crash duplicates the events in flight, and verify and replay do not work"},
		need{"DescribeConfigs", t.DescribeConfigs, health.Warn, "walpost cannot see compaction or retention"})
	operations := func() (names []string) {
		for _, n := range needs {
			names = append(names, n.operation)
		}
		return names
	}
	all := operations()
	if needs = slices.DeleteFunc(needs, func(n need) bool { return len(n.access.Denied) == 0 }); len(needs) == 0 {
		item.pass("%s allowed by %s", strings.Join(all, ", "), words.Plural(t.Write.Allowed, "broker"))
		return
	}
	worst := needs[0]
	item.add(worst.severity, fmt.Sprintf("%s denied%s, so %s", strings.Join(operations(), ", "), deniedOn(worst.access), worst.consequence), c.allow(resource, operations()...))
}

func (c *kafkaCheck) missingTopic(item checkItem, t kafkafacts.Topic, failure health.Severity) {
	create := c.tool("kafka-topics") + " --create --topic " + shell.Quote(t.Name)
	if c.Partitions > 0 {
		create += " --partitions " + strconv.Itoa(c.Partitions)
	}
	if c.ReplicationFactor > 0 {
		create += " --replication-factor " + strconv.Itoa(c.ReplicationFactor)
	}
	for _, key := range slices.Sorted(maps.Keys(c.Configs)) {
		create += " --config " + shell.Quote(key+"="+c.Configs[key])
	}
	switch {
	case c.Create && c.ReplicationFactor > c.advertised:
		item.by("").add(health.Fail, fmt.Sprintf("the topic does not exist, and replication factor %d exceeds the cluster's %s", c.ReplicationFactor, words.Plural(c.advertised, "broker")),
			"set topics.replication_factor to "+strconv.Itoa(c.advertised))
	case c.Create:
		item.pass("the topic does not exist yet; topics.create is set")
	case !c.BrokerCreates || c.AutoCreate == "false":
		item.add(failure, "the topic does not exist", create)
	case c.AutoCreate == "true":
		item.add(health.Warn, "the topic does not exist; the broker will create it with default settings if the ACLs allow that", create)
	default:
		item.add(health.Warn, "the topic does not exist, and the broker does not show whether it creates topics automatically", create)
	}
}

func (c *kafkaCheck) existingTopic(item checkItem, t kafkafacts.Topic, failure health.Severity) {
	const ifIntended = " (if that is intended, list the topic in topics.lossy instead)"
	name := shell.Quote(t.Name)
	describe := c.tool("kafka-topics") + " --describe --topic " + name
	alter := c.tool("kafka-configs") + " --alter --entity-type topics --entity-name " + name + " --add-config "
	seen := fmt.Sprintf("%s, replication factor %d", words.Plural(t.Partitions, "partition"), t.Replicas)
	minInSync, _ := strconv.Atoi(t.Configs["min.insync.replicas"])
	retention, err := strconv.ParseInt(t.Configs["retention.ms"], 10, 64)
	if minInSync > 0 {
		seen += fmt.Sprintf(", min.insync.replicas %d", minInSync)
	}
	switch {
	case t.Leaderless > 0:
		item.add(failure, fmt.Sprintf("%s: %d without a leader", seen, t.Leaderless), describe+" --unavailable-partitions")
	case t.Replicas > 0 && t.Replicas < minInSync: // Kafka 4 accepts such writes, and earlier releases refuse them
		item.add(health.Warn, seen+": brokers may refuse every write", alter+"min.insync.replicas="+strconv.Itoa(max(t.Replicas-1, 1)))
	case t.Replicas > 0 && t.InSync < minInSync:
		item.add(failure, fmt.Sprintf("%s: a partition has only %d in sync, so writes are refused", seen, t.InSync), describe+" --under-min-isr-partitions")
	case t.Replicas > 0 && t.Replicas < min(3, c.advertised):
		item.add(health.Warn, seen+": a broker failure can lose events or stop delivery", "add replicas with kafka-reassign-partitions")
	case t.Replicas >= 3 && minInSync == 1:
		item.add(health.Warn, seen+": one replica can acknowledge an event alone", alter+"min.insync.replicas=2")
	case diagnose.MayDiscard(c.Lossy, t.Name):
		item.pass("%s", seen)
	case strings.Contains(t.Configs["cleanup.policy"], "compact"):
		item.add(health.Warn, seen+": compaction keeps only the last event of each aggregate"+ifIntended, alter+"cleanup.policy=delete")
	case err == nil && (client.TopicSettings{Policy: t.Configs["cleanup.policy"], RetentionMillis: retention}).ExpiresSoon():
		item.add(health.Warn, seen+": events are deleted in less than an hour"+ifIntended, alter+diagnose.WeekOfRetention)
	default:
		item.pass("%s", seen)
	}
}
