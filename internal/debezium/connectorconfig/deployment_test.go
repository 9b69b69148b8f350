package connectorconfig

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestScriptVariables(t *testing.T) {
	t.Parallel()
	const unset = "is not set"
	for _, c := range []struct{ before, use, after, env, want string }{
		{before: "S=a", want: "a"},
		{before: "S=a", env: "S=b", want: "b"},
		{before: "export S='a' # comment\r", use: "$S", want: "a"},
		{before: `S="${S:-a}"`, want: "a"},
		{before: `readonly S=${OTHER:-"a"}`, want: "a"},
		{before: `S=${OTHER:-a}`, env: "OTHER=b", want: "b"},
		{before: `: "${S:=a}"`, want: "a"},
		{before: "A=a\nS=\"${A}_b\"_$A\nA=c", want: "a_b_a"},
		{before: "S=a\nS=b", after: "S=c", want: "b"},
		{before: "S=a", use: "${S:-b}", want: "a"},
		{before: "S=", use: "${S:-b}", want: "b"},
		{before: `S="${S:-}"`, use: "a${S}", want: "a"},
		{before: "until curl x; do\n  sleep 1\ndone\nS=a\necho \"S=$S\"\n# S=b\ncat >.env <<E\nS=c\nE", want: "a"},
		{before: "register() {\n  local S=a", after: "}", want: "a"},
		{after: "S=a", want: unset},
		{before: "S=a\nS=$(hostname)", want: unset},
		{before: "S=\"`hostname`\"", want: unset},
		{before: "S=$1", want: unset},
		{before: "A=a\nS=${A^^}", want: unset},
		{before: "S=a make", want: unset},
		{before: "S=a\n[ -n \"$P\" ] && S=b", want: unset},
		{before: "if true; then\nS=a\nelse\nS=b\nfi", want: unset},
		{before: "S=a\nfor S in b c; do", after: "done", want: unset},
		{before: "S=a\nread -r S", want: unset},
		{before: "S=a\nregister() {", after: "}\nS=b\nregister", want: unset},
		{before: "S=a", use: "${env:S}", want: unset},
		{before: "S=a" + strings.Repeat("\nS=$S$S", 64), want: unset},
	} {
		if c.use == "" {
			c.use = "${S}"
		}
		object, err := json.Marshal(with(map[string]string{"topic.prefix": c.use}))
		must.OK(t, err)
		for _, form := range []string{
			"curl -d @- <<END\n%s\nEND\n",
			"kubectl apply -f - <<END\napiVersion: v1\nkind: KafkaConnector\nmetadata: {name: c}\nspec:\n  config: %s\nEND\n",
		} {
			body := string(object)
			if strings.HasPrefix(form, "kubectl") {
				body = strings.Replace(body, `"connector.class":`, "connector.class: ", 1)
			}
			script := "#!/bin/sh\n" + c.before + "\n" + fmt.Sprintf(form, body) + c.after
			spec, _, err := Read(Options{Config: "register.sh", ConfigData: []byte(script), Environ: []string{c.env}})
			if err == nil && spec.Router.TopicPrefix != c.want {
				t.Errorf("%+v: got %q", c, spec.Router.TopicPrefix)
			} else if err != nil && (c.want != unset || !strings.Contains(err.Error(), unset)) {
				t.Errorf("%+v: %.200v", c, err)
			}
		}
	}
}

func TestMSKResource(t *testing.T) {
	t.Parallel()
	object, err := json.Marshal(base)
	must.OK(t, err)
	terraform := func(brokers, authentication, encryption string) string {
		return fmt.Sprintf(`resource "aws_mskconnect_connector" "orders" {
  kafka_cluster {
    apache_kafka_cluster { bootstrap_servers = %s }
  }
  connector_configuration = %s
  kafka_cluster_client_authentication { authentication_type = %s }
  kafka_cluster_encryption_in_transit {
    encryption_type = %s
    # encryption_type = "TLS"
  }
}
resource "aws_mskconnect_connector" "sink" {
  connector_configuration = { "connector.class" = "S3Sink" }
  kafka_cluster_client_authentication { authentication_type = "IAM" }
}`, brokers, object, authentication, encryption)
	}
	const iam = "kafka.tls.enabled=true kafka.sasl.mechanism=OAUTHBEARER kafka.sasl.oauth.source=aws"
	for _, c := range []struct{ file, text, options, named string }{
		{"iam.tf", terraform(`"a:1,b:1"`, `"IAM"`, `"TLS"`), "kafka.brokers=a:1,b:1 " + iam, "service execution role"},
		{"tls.tf", terraform(`"a:1"`, `"NONE"`, `"TLS"`), "kafka.brokers=a:1 kafka.tls.enabled=true", ""},
		{"plain.tf", terraform(`"a:1"`, `"NONE"`, `"PLAINTEXT"`), "kafka.brokers=a:1", ""},
		{"computed.tf", terraform("aws_msk_cluster.c.bootstrap_brokers", "var.login", `var.tls ? "TLS" : "PLAINTEXT"`), "", "bootstrap_servers authentication_type encryption_type"},
		{"api.json", `{"connectorConfiguration": ` + string(object) + `, "kafkaCluster": {"apacheKafkaCluster": {"bootstrapServers": "a:1"}},
			"kafkaClusterEncryptionInTransit": {"encryptionType": "TLS"}, "workerConfiguration": {"revision": 1}}`, "kafka.brokers=a:1 kafka.tls.enabled=true", "workerConfiguration"},
		{"stack.yaml", "Resources:\n  C:\n    Properties:\n      KafkaClusterClientAuthentication: {AuthenticationType: IAM}\n      ConnectorConfiguration: " + string(object) +
			"\n      KafkaCluster: {ApacheKafkaCluster: {BootstrapServers: !Ref Brokers}}", iam, "BootstrapServers service execution role"},
	} {
		spec, report, err := Read(Options{Config: c.file, ConfigData: []byte(c.text)})
		must.OK(t, err)
		var options, named []string
		for _, o := range spec.Overlay() {
			if strings.HasPrefix(o.Name, "kafka.") {
				options = append(options, o.Name+"="+o.Text)
			}
		}
		for _, e := range report.Entries {
			if e.Set && e.NeedsAttention() && e.Hint.String() != existingPublicationHint { // every connector gets that one
				named = append(named, e.Key)
			}
		}
		if strings.Join(options, " ") != c.options || strings.Join(named, " ") != c.named {
			t.Errorf("%s sets %q and names %q", c.file, options, named)
		}
	}
}
