package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestRightsRevoked: the next start needs rights that are taken away while the relay runs. Status
// says so within a minute, and events flow.
func TestRightsRevoked(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{SASL: true, Authorizer: true})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	name, principal := o.createTopic("order"), "User:"+kafkaserver.User
	id := "walpost-" + query[string](o, `select system_identifier::text from pg_control_system()`) + "-" + o.slot
	allow(t, cluster, principal, name, kafka.ACLOperationTypeWrite)
	allow(t, cluster, principal, name, kafka.ACLOperationTypeRead)
	allowOn(t, cluster, kafka.ResourceTypeTransactionalID, principal, id, kafka.ACLOperationTypeWrite)
	password := filepath.Join(t.TempDir(), "password")
	must.OK(t, os.WriteFile(password, []byte(kafkaserver.Password), 0o600))
	r := o.startAt(cluster.SASLAddr(), "--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", password)
	r.awaitReady()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	if s, _ := r.status(); s.Protection.Fence != nil || s.Protection.Tail != nil {
		t.Fatalf("fence off: %q, tail off: %q", value(s.Protection.Fence), value(s.Protection.Tail))
	}
	for kind, name := range map[kafka.ResourceType]string{kafka.ResourceTypeTransactionalID: id, kafka.ResourceTypeTopic: name} {
		operation := kafka.ACLOperationTypeRead
		if kind == kafka.ResourceTypeTransactionalID {
			operation = kafka.ACLOperationTypeWrite
		}
		resp, err := kafkaAdmin(t, cluster.Addr()).DeleteACLs(testkit.Context(t), &kafka.DeleteACLsRequest{Filters: []kafka.DeleteACLsFilter{{
			ResourceTypeFilter: kind, ResourceNameFilter: name, ResourcePatternTypeFilter: kafka.PatternTypeLiteral,
			PrincipalFilter: principal, HostFilter: "*", Operation: operation, PermissionType: kafka.ACLPermissionTypeAllow,
		}}})
		must.OK(t, err)
		must.OK(t, resp.Results[0].Error)
	}
	testkit.AwaitWithin(t, 2*time.Minute, "what is off", func() bool {
		s, ok := r.status()
		return ok && strings.Contains(value(s.Protection.Fence), "grant WRITE on the TransactionalId "+id) && strings.Contains(value(s.Protection.Tail), "grant READ on the topics")
	})
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(20)
	r.stop()
}
