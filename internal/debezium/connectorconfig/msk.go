package connectorconfig

import (
	"regexp"
	"slices"
	"strings"
)

// mskResource holds what an MSK Connect resource says beside the connector's map. Its keys are in lower case without
// underscores, so that Terraform's, CloudFormation's and the API's are the same.
type mskResource map[string]pair

func (m mskResource) add(p pair) { m[strings.ToLower(strings.ReplaceAll(p.key, "_", ""))] = p }

// mskAttribute also matches comments, so that an attribute inside one is skipped.
var mskAttribute = regexp.MustCompile(`(?m)(?:^|\s)(?:#.*|//.*|/\*(?s:.*?)\*/)|\b(authentication_type|encryption_type|bootstrap_servers|worker_configuration)[ \t]*[={]`)

// msk reads the block whose header ends at the offset.
func (t *terraform) msk(at int) mskResource {
	resource := mskResource{}
	body := t.text[at:expressionEnd(t.text, at)]
	for _, m := range mskAttribute.FindAllStringSubmatchIndex(body, maxObjects) {
		if m[2] >= 0 {
			value := terraformValue(strings.TrimSpace(body[m[1]:expressionEnd(body, m[1])]))
			resource.add(pair{key: body[m[2]:m[3]], value: value, line: t.line(at + m[0])})
		}
	}
	return resource
}

// mskOf reads the properties of a CloudFormation resource, or a request or response of the API.
func mskOf(n *node) mskResource {
	resource := mskResource{}
	var collect func(m member)
	collect = func(m member) {
		resource.add(pair{key: m.key, value: m.value.text, line: m.line})
		for _, inner := range m.value.members() {
			collect(inner)
		}
	}
	for _, m := range n.members() {
		if key := strings.ToLower(m.key); strings.HasPrefix(key, "kafkacluster") || key == "workerconfiguration" {
			collect(m)
		}
	}
	return resource
}

var literalBrokers = regexp.MustCompile(`^(?:[\w.-]+:\d+[, ]*)+$`)

// workerPairs returns the worker's settings that MSK derives from the resource. A value that only the deployment
// knows is named instead. hasWorker reports that the file includes the worker's properties.
func (m mskResource) workerPairs(hasWorker bool) (pairs []pair) {
	set := func(from pair, key, value string) {
		pairs = append(pairs, pair{key: key, value: value, line: from.line, ofWorker: true})
	}
	name := func(p pair, why, hint string) {
		if p.key != "" {
			pairs = append(pairs, pair{key: p.key, value: "…", line: p.line, ofWorker: true, aside: why, hint: hint})
		}
	}
	const unknown = "walpost cannot read this value from the file"
	if brokers := m["bootstrapservers"]; literalBrokers.MatchString(brokers.value) {
		set(brokers, "bootstrap.servers", brokers.value)
	} else {
		name(brokers, unknown, "set --brokers")
	}
	if !hasWorker {
		name(m["workerconfiguration"], unknown, "pass the worker's properties with --worker")
	}
	authentication, encryption := m["authenticationtype"], m["encryptiontype"]
	if !slices.Contains([]string{"IAM", "NONE"}, authentication.value) {
		name(authentication, unknown, "for IAM, set --kafka-tls, --kafka-sasl-mechanism OAUTHBEARER and --kafka-sasl-oauth-source aws")
	}
	switch {
	case authentication.value == "IAM": // MSK offers it only with TLS
		set(authentication, producerWorker+"security.protocol", "SASL_SSL")
		set(authentication, producerWorker+"sasl.mechanism", mskMechanism)
		set(authentication, producerWorker+"sasl.jaas.config", "software.amazon.msk.auth.iam.IAMLoginModule required;")
		name(pair{key: "service execution role", line: authentication.line},
			"walpost logs in with IAM over TLS, with the AWS credentials of its own environment", "give walpost's role access to the cluster")
	case encryption.value == "TLS":
		set(encryption, producerWorker+"security.protocol", "SSL")
	case encryption.value != "PLAINTEXT":
		name(encryption, unknown, "for TLS, set --kafka-tls")
	}
	return pairs
}
