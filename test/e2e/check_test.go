package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestCheck breaks one thing at a time, and exactly that line changes.
func TestCheck(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, TLS: true, Password: "admin", Settings: map[string]string{"max_slot_wal_keep_size": "1GB"}})
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{SASL: true, TLS: true, Authorizer: true, Settings: map[string]string{"broker.session.timeout.ms": "60000"}})
	o := bareOutbox(t, server.DSN("postgres"), cluster.Addr())
	o.exec(`create role "Relay" login replication password '` + checkPassword + `'`)
	name := o.createTopic("order")
	for _, operation := range []kafka.ACLOperationType{kafka.ACLOperationTypeWrite, kafka.ACLOperationTypeRead, kafka.ACLOperationTypeDescribeConfigs} {
		allowOn(t, cluster, kafka.ResourceTypeTopic, "User:"+kafkaserver.User, "*", operation)
	}
	allowOn(t, cluster, kafka.ResourceTypeTransactionalID, "User:"+kafkaserver.User, "*", kafka.ACLOperationTypeWrite)
	allowOn(t, cluster, kafka.ResourceTypeGroup, "User:"+kafkaserver.User, "*", kafka.ACLOperationTypeRead)
	dsnWith := func(password string) string {
		return "postgres://Relay:" + password + "@" + server.Addr() + "/postgres?sslmode=verify-full&sslrootcert=" + server.CAFile()
	}
	broker := cluster.SASLTLSAddr()[0]
	relayFlags := append(o.flags(), "--dsn", dsnWith(checkPassword), "--kafka-tls", "--kafka-tls-ca-file", cluster.CAFile(),
		"--kafka-sasl-mechanism", "PLAIN", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", checkSecret(t, kafkaserver.Password))
	relayFlags[slices.Index(relayFlags, "--brokers")+1] = broker
	c := &checker{outbox: o, args: relayFlags}

	// Before init, the check names the command, covers the rest, and creates nothing.
	c.await("group_acl", health.Pass)
	topicsBefore, err := topic.List(t.Context(), cluster.Addr())
	must.OK(t, err)
	lines, _ := c.lines()
	for key, want := range map[string]health.Severity{
		"table": health.Fail, "publication": health.Fail, "slot": health.Fail, "walpost_tables": health.Warn,
		"server": health.Pass, "replication": health.Pass, "slot_capacity": health.Pass, "server_certificate": health.Pass, "topic_acl " + name: health.Pass,
	} {
		if lines[key].Severity != want {
			t.Errorf("before init, %s is %+v, want %s", key, lines[key], want)
		}
	}
	if next := lines["slot"].Next; next.String() != "walpost init --create-table --grant-relay Relay" {
		t.Errorf("before init, the fix is %q", next)
	}
	var created int
	must.OK(t, o.db.QueryRow(t.Context(), `select (select count(*) from pg_replication_slots) + (select count(*) from pg_publication) + (select count(*) from pg_namespace where nspname = 'walpost')`).Scan(&created))
	if topics, err := topic.List(t.Context(), cluster.Addr()); err != nil || len(topics) != len(topicsBefore) || created > 0 {
		t.Errorf("the check created %d objects, and the topics are %q (%v)", created, topics, err)
	}

	o.must("init", "--create-table", "--grant-relay", "Relay")
	o.insertMany("order", 1, 3, 3)
	c.sound(relayFlags...)
	text, _, _ := o.runPlain(append([]string{"check"}, relayFlags...)...)
	t.Log(text)

	checkBesideRelay(c)
	checkPostgresFaults(c)
	c.only("connection", health.Fail, []string{"server", "replication", "slot_capacity", "wal_limit", "table", "mapping", "privileges", "walpost_tables", "publication", "slot", "topics"},
		"--dsn", dsnWith("wrong"))
	checkKafkaFaults(c, cluster, name)
	c.sound(relayFlags...)

	// Polling, logical messages and a connector.
	o.must("init", "--source", "poll", "--grant-relay", "Relay")
	c.sound(append(relayFlags, "--source", "poll", "--snapshot", "none")...)
	o.exec(`revoke select on outbox_events from "Relay"`)
	o.exec(c.only("privileges", health.Fail, []string{"topics"}).Next.String())
	messages := []string{"--source", "message", "--slot", "messages", "--publication", "messages", "--dsn", o.dsn, "--topic", name, "--brokers", cluster.Addr()[0]}
	if stdout, stderr, code := o.runPlain(append([]string{"init"}, messages...)...); code != 0 {
		t.Fatal(stdout, stderr)
	}
	c.sound(messages...)
	checkConnector(c)

	c.sound(relayFlags...)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	if l := c.only("slot", health.Fail, nil); !strings.Contains(l.Next.String(), "walpost recover") {
		t.Errorf("the fix for a dropped slot is %q", l.Next)
	}
	o.exec(`alter system set wal_level = minimal`)
	o.exec(`alter system set max_wal_senders = 0`)
	o.exec(`select pg_drop_replication_slot(slot_name) from pg_replication_slots`)
	must.OK(t, server.Restart(t.Context(), pgserver.Fast))
	if lines, _ := c.lines(); lines["server"].Severity != health.Fail || lines["mapping"].Severity != health.Pass {
		t.Errorf("with wal_level=minimal: %+v, %+v", lines["server"], lines["mapping"])
	}
}

// checkBesideRelay shows that the check neither fences nor disconnects a running relay.
func checkBesideRelay(c *checker) {
	r := c.startArgs(io.Discard, slices.Concat([]string{"run", "--admin-listen", "127.0.0.1:0", "--log-format", "json"}, c.args)...)
	r.awaitPublished(3)
	session := func() (pid, epoch int) {
		must.OK(c.t, c.db.QueryRow(c.t.Context(), `select active_pid, epoch from pg_replication_slots join walpost.checkpoint on slot = slot_name`).Scan(&pid, &epoch))
		return pid, epoch
	}
	pid, epoch := session()
	logged := len(r.logText())
	c.sound(c.args...)
	c.insertMany("order", 4, 3, 3)
	r.awaitPublished(6)
	if p, e := session(); p != pid || e != epoch || strings.Contains(r.logText()[logged:], `"level":"warn"`) {
		c.t.Errorf("the check disturbed the relay: PID %d to %d, epoch %d to %d", pid, p, epoch, e)
	}
	r.stop()
}

func checkPostgresFaults(c *checker) {
	const pasted = "" // the printed fix undoes the fault
	for _, f := range []struct {
		fault, undo, key string
		severity         health.Severity
		notChecked       []string
		flags            []string
	}{
		{`alter role "Relay" noreplication`, pasted, "replication", health.Fail, nil, nil},
		{`revoke update on walpost.checkpoint from "Relay"`, pasted, "privileges", health.Fail, []string{"walpost_tables"}, nil},
		{`revoke usage on schema walpost from "Relay"`, pasted, "privileges", health.Fail, []string{"walpost_tables"}, nil},
		{`revoke insert on walpost.quarantine from "Relay"`, pasted, "privileges", health.Fail, nil, nil},
		{`revoke select on outbox_events from "Relay"`, pasted, "privileges", health.Warn, []string{"topics"}, nil},
		{`select`, pasted, "privileges", health.Fail, nil, []string{"--retention-published", "24h"}},
		{`alter table outbox_events rename aggregate_id to gone`, `alter table outbox_events rename gone to aggregate_id`, "mapping", health.Fail, []string{"topics"}, nil},
		{`alter table outbox_events rename to gone`, `alter table gone rename to outbox_events`, "table", health.Fail, []string{"mapping", "publication", "topics"}, nil},
		{`alter publication ` + c.slot + ` set (publish = 'update')`, pasted, "publication", health.Fail, nil, nil},
		{`alter publication ` + c.slot + ` rename to gone`, `alter publication gone rename to ` + c.slot, "publication", health.Fail, nil, nil},
	} {
		c.exec(f.fault)
		l := c.only(f.key, f.severity, f.notChecked, f.flags...)
		if f.undo == pasted {
			f.undo = l.Next.String()
		}
		c.exec(f.undo)
	}
	c.sound(append(slices.Clip(c.args), "--retention-published", "24h")...)

	limit := func(value string, severity health.Severity) {
		c.exec(`alter system set max_slot_wal_keep_size = '` + value + `'`)
		c.exec(`select pg_reload_conf()`)
		c.await("wal_limit", severity)
	}
	limit("-1", health.Warn)
	c.only("wal_limit", health.Warn, nil)
	limit("1GB", health.Pass)
}

func checkKafkaFaults(c *checker, cluster *kafkaserver.Cluster, name string) {
	t, broker := c.t, cluster.SASLTLSAddr()[0]
	rest := []string{"kafka_cluster", "transactional_id_acl", "group_acl", "topics"}
	c.only("broker_login "+broker, health.Fail, rest, "--kafka-sasl-password-file", checkSecret(t, "wrong"))
	c.only("broker_tls "+broker, health.Fail, append(rest, "broker_login "+broker), "--kafka-tls-server-name", "another.example")
	expiring := expiringCertificate(t)
	c.only("kafka_client_certificate", health.Warn, nil, "--kafka-tls-cert-file", expiring, "--kafka-tls-key-file", expiring)

	admin := kafkaAdmin(t, cluster.Addr())
	for _, f := range []struct {
		kind      kafka.ResourceType
		operation kafka.ACLOperationType
		key       string
		severity  health.Severity
	}{
		{kafka.ResourceTypeTopic, kafka.ACLOperationTypeWrite, "topic_acl " + name, health.Fail},
		{kafka.ResourceTypeTopic, kafka.ACLOperationTypeRead, "topic_acl " + name, health.Warn},
		{kafka.ResourceTypeTransactionalID, kafka.ACLOperationTypeWrite, "transactional_id_acl", health.Warn},
		{kafka.ResourceTypeGroup, kafka.ACLOperationTypeRead, "group_acl", health.Warn},
	} {
		deleted, err := admin.DeleteACLs(t.Context(), &kafka.DeleteACLsRequest{Filters: []kafka.DeleteACLsFilter{{
			ResourceTypeFilter: f.kind, ResourceNameFilter: "*", ResourcePatternTypeFilter: kafka.PatternTypeLiteral,
			PrincipalFilter: "User:" + kafkaserver.User, HostFilter: "*", Operation: f.operation, PermissionType: kafka.ACLPermissionTypeAllow,
		}}})
		must.OK(t, err)
		must.OK(t, deleted.Results[0].Error)
		c.await(f.key, f.severity)
		var notChecked []string
		if f.kind == kafka.ResourceTypeTopic && f.operation == kafka.ACLOperationTypeRead {
			notChecked = []string{"partitioner " + name}
		}
		c.only(f.key, f.severity, notChecked)
		allowOn(t, cluster, f.kind, "User:"+kafkaserver.User, "*", f.operation)
		c.await(f.key, health.Pass)
	}

	c.insertMany("invoice", 1, 1, 1)
	missing := c.topic("invoice")
	c.only("topic "+missing, health.Fail, nil)
	c.only("topic_acl "+missing, health.Fail, nil, "--topics-create")
	c.only("topics", health.Fail, nil, "--topics-allow", name)
	c.createTopic("invoice") // fails if the check has created it
}

func checkSecret(t *testing.T, secret string) string {
	path := filepath.Join(t.TempDir(), "secret")
	must.OK(t, os.WriteFile(path, []byte(secret), 0o600))
	return path
}

func expiringCertificate(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must.OK(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "soon"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(72 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must.OK(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must.OK(t, err)
	path := filepath.Join(t.TempDir(), "client.pem")
	must.OK(t, os.WriteFile(path, slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), 0o600))
	return path
}

func checkConnector(c *checker) {
	var status, writes atomic.Int32
	var encrypts atomic.Bool
	status.Store(http.StatusOK)
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			writes.Add(1)
		}
		w.WriteHeader(int(status.Load()))
		if encrypts.Load() && strings.HasSuffix(r.URL.Path, ".order-key/versions/latest") {
			_, _ = io.WriteString(w, `{"id":7,"schema":"\"string\"","ruleSet":{"domainRules":[{"name":"pii","type":"ENCRYPT","mode":"WRITEREAD"}]}}`)
			return
		}
		_, _ = io.WriteString(w, "[]")
	}))
	defer registry.Close()
	o := *c.outbox
	o.slot, o.table = "connector", "public.out"
	o.debeziumTable("out", "json")
	o.debezium(o.db, "out", "1", 1)
	connector, worker := o.connectorFiles(with("database.password", "admin", "key.converter", "io.confluent.connect.avro.AvroConverter",
		"key.converter.schema.registry.url", registry.URL, "key.converter.basic.auth.credentials.source", "USER_INFO", "key.converter.basic.auth.user.info", "relay:"+checkPassword))
	files := []string{"--debezium", connector, "--worker", worker}
	c.args, c.base = files, nil
	o.exec(c.only("publication", health.Warn, nil).Next.String())
	c.sound(files...)
	if l := c.base["topics"]; l.Text == "" || c.base["topic "+o.topic("order")].Text == "" || c.base["topic "+o.topic("invoice")].Text != "" {
		c.t.Errorf("the connector's topics do not come from its rows: %+v", l)
	}
	key := "registry key " + registry.URL + "/"
	encrypts.Store(true)
	c.only(key, health.Fail, nil)
	encrypts.Store(false)
	status.Store(http.StatusUnauthorized)
	c.only(key, health.Fail, nil)
	registry.Close()
	c.only(key, health.Fail, nil)
	if writes.Load() > 0 {
		c.t.Error("the check wrote to the registry")
	}
}

// TestCheckAdvertised: the bootstrap address works, and the address that the cluster advertises does not.
func TestCheckAdvertised(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	advertised, err := proxy.New("127.0.0.1:1") // routed to the broker below
	must.OK(t, err)
	t.Cleanup(advertised.Close)
	cluster := testkit.PrivateKafka(t, kafkaserver.Options{Advertised: advertised.Addr(), Settings: map[string]string{"broker.session.timeout.ms": "60000"}})
	advertised.Route(func(int) string { return cluster.Addr()[0] })
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.createTopic("order")
	c := &checker{outbox: o}
	c.sound(append(o.flags(), "--guard-wal-budget", "1GB")...)
	advertised.Stall()
	c.only("broker_login "+advertised.Addr(), health.Fail, nil)
	advertised.Resume()
	advertised.Refuse()
	c.only("broker_tcp "+advertised.Addr(), health.Fail, []string{"broker_tls " + advertised.Addr(), "broker_login " + advertised.Addr()})
	must.OK(t, advertised.Accept())
}
