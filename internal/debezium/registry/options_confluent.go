package registry

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// schemaRegistry reads the options that Confluent's converters share.
func (c *converter) schemaRegistry(r *reader, caller *kafkaconnect.Caller) {
	s := &confluent{
		client:   client{caller: caller},
		register: r.flag("auto.register.schemas", true), normalize: r.flag("normalize.schemas", false),
		propagateTags: r.flag("propagate.schema.tags", false), rules: r.ruleOptions(),
	}
	for address := range strings.SplitSeq(r.text("schema.registry.url"), ",") {
		s.bases = append(s.bases, strings.TrimSuffix(strings.TrimSpace(address), "/")+"/")
	}
	if s.bases[0] == "/" {
		r.fail("schema.registry.url", "", errors.New("no registry URL is set"), "set it to the address of the schema registry")
	}
	r.confluentAccess(&s.client)
	c.store, c.idSize = s, 4
	if c.newest = r.flag("use.latest.version", false) && !s.register; c.newest {
		c.refresh = r.period("latest.cache.ttl.sec", time.Second)
	}
	s.usesLatest = c.newest
	c.recheckAfter = rulesPeriod
	c.strict = r.flag("latest.compatibility.strict", true)
	const strategies = "io.confluent.kafka.serializers.subject."
	option := part(c.role) + ".subject.name.strategy"
	if class := r.text(option); class == "" || class == strategies+"AssociatedNameStrategy" {
		c.associate(r, &s.client)
		return
	}
	c.naming = r.naming(option, map[string]naming{
		strategies + "TopicNameStrategy": byTopic, strategies + "RecordNameStrategy": byRecord, strategies + "TopicRecordNameStrategy": byTopicRecord,
	})
}

// associate reads the options of AssociatedNameStrategy.
func (c *converter) associate(r *reader, registry *client) {
	const own = "subject.name.strategy."
	fallback := strings.ToUpper(r.text(own + "fallback.type"))
	c.naming = map[string]naming{"RECORD": byRecord, "TOPIC_RECORD": byTopicRecord}[fallback]
	c.associations = &associations{
		client: registry, cluster: r.text(own + "kafka.cluster.id"), part: part(c.role), required: fallback == "NONE",
		expiry: r.period(own+"cache.expiry.secs", time.Second), subjects: map[string]string{},
	}
	if expiry := c.associations.expiry; expiry > 0 {
		c.refresh = min(expiry, cmp.Or(c.refresh, expiry))
	}
}

// confluentAccess reads the route and the login.
func (r *reader) confluentAccess(c *client) {
	c.http = httpClient(r.tls("schema.registry.ssl."), r.proxy("proxy.", r.first("proxy.host"), r.first("proxy.port")))
	c.headers = r.headers("request.header.")
	if strings.EqualFold(r.first("basic.auth.credentials.source"), "USER_INFO") {
		c.user, c.pass, _ = strings.Cut(r.first("basic.auth.user.info"), ":")
	}
	switch strings.ToUpper(r.first("bearer.auth.credentials.source")) {
	case "STATIC_TOKEN":
		c.token = r.first("bearer.auth.token")
	case "OAUTHBEARER":
		// As in Confluent's client, the token endpoint also takes ssl.*, and not proxy.host.
		c.useTokens(httpClient(r.tls("schema.registry.ssl.", "ssl."), nil), r.first("bearer.auth.issuer.endpoint.url"),
			r.first("bearer.auth.client.id"), r.first("bearer.auth.client.secret"), r.first("bearer.auth.scope"))
	default:
		return
	}
	for option, header := range map[string]string{"bearer.auth.logical.cluster": "target-sr-cluster", "bearer.auth.identity.pool.id": "Confluent-Identity-Pool-Id"} {
		if value := r.first(option); value != "" {
			c.headers = append(c.headers, header, value)
		}
	}
}

// first reads an option of the REST client, which can have the prefix schema.registry.
func (r *reader) first(name string) string {
	return cmp.Or(r.text("schema.registry."+name), r.text(name))
}
