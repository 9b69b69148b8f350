package registry

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

const apicurioPrefix = "apicurio.registry."

// apicurio reads the options of Apicurio's converters, versions 2 and 3.
func (c *converter) apicurio(r *reader, o kafkaconnect.Options) {
	const own = apicurioPrefix
	base := strings.TrimSuffix(r.text(own+"url"), "/")
	if base == "" {
		r.fail(own+"url", "", errors.New("no registry URL is set"), "set it to the address of the schema registry")
	}
	// A registry of version 3 also serves the API of version 2.
	base, hasV3 := strings.CutSuffix(base, "/apis/registry/v3")
	if hasV3 || !strings.Contains(base, "/apis/") {
		base += "/apis/registry/v2"
	}
	third := ApicurioVersion(o.ApicurioVersion, r.options) == 3
	a := &apicurio{
		client:   client{bases: []string{base + "/"}, caller: o.Caller},
		register: r.flag(own+"auto-register", false), ifExists: strings.ToUpper(r.text(own + "auto-register.if-exists")),
		canonical: r.flag(own+"canonicalize", false), contentID: third,
	}
	if id := r.text(own + "use-id"); id != "" && !c.extended {
		a.contentID = strings.EqualFold(id, "contentId")
	}
	a.exactFirst = third && !a.canonical
	switch a.ifExists {
	case "", "FIND_OR_CREATE_VERSION":
		a.ifExists = "RETURN_OR_UPDATE"
	case "CREATE_VERSION":
		a.ifExists = "UPDATE"
	}
	r.apicurioAccess(&a.client)
	c.store = a
	c.globalIDs = !a.contentID
	c.newest = r.flag(own+"find-latest", false) && !a.register
	switch period := cmp.Or(r.period(own+"check-period-ms", time.Millisecond), 30*time.Second); {
	case !c.newest:
		c.recheckAfter = period
	case r.flag(own+"cache-latest", true):
		c.refresh = period
	default:
		c.refresh = minRefresh
	}
	c.group, c.artifact = r.text(own+"artifact.group-id"), r.text(own+"artifact.artifact-id")
	c.naming = r.naming(own+"artifact-resolver-strategy", map[string]naming{
		"io.apicurio.registry.serde.strategy.TopicIdStrategy":                byTopic,
		"io.apicurio.registry.serde.strategy.SimpleTopicIdStrategy":          byBareTopic,
		"io.apicurio.registry.serde.avro.strategy.RecordIdStrategy":          byRecord,
		"io.apicurio.registry.serde.avro.strategy.TopicRecordIdStrategy":     byTopicRecord,
		"io.apicurio.registry.serde.avro.strategy.QualifiedRecordIdStrategy": byQualifiedRecord,
	})
	id := part(c.role) + ".globalId"
	if a.contentID {
		id = part(c.role) + ".contentId"
	}
	c.idHeader = cmp.Or(r.text(own+"headers."+id+".name"), "apicurio."+id)
	handler := r.text(own + "id-handler")
	four := r.flag(own+"as-confluent", false) || third && handler == "" ||
		strings.HasSuffix(handler, "4ByteIdHandler") || strings.HasSuffix(handler, ".OptimisticFallbackIdHandler")
	switch {
	case r.flag(own+"headers.enabled", !third) && !o.Inner: // in a header, whatever the handler
	case four:
		c.idSize = 4
	default:
		c.idSize = 8
	}
}

// ApicurioVersion returns the major version of Apicurio's converters: the configured one, or if that is 0, the one
// that a converter's options suggest.
func ApicurioVersion(configured int, options map[string]string) int {
	if configured == 0 && (&reader{options: options}).onlyThird() {
		return 3
	}
	return cmp.Or(configured, 2)
}

// onlyThird reports whether the options are for version 3 of the converters, whose
// defaults differ: some exist only there, and none exists only in version 2.
func (r *reader) onlyThird() bool {
	const own = apicurioPrefix
	if r.text(own+"url.version") != "" || strings.HasSuffix(strings.TrimSuffix(r.text(own+"url"), "/"), "/apis/registry/v3") {
		return true
	}
	handler, ifExists := r.text(own+"id-handler"), r.text(own+"auto-register.if-exists")
	secondHandler := strings.HasSuffix(handler, ".Legacy4ByteIdHandler") || strings.HasSuffix(handler, ".DefaultIdHandler")
	secondMode := strings.HasPrefix(ifExists, "RETURN") || ifExists == "UPDATE"
	if secondHandler || secondMode || r.hasAny("apicurio.auth.", own+"request.", own+"as-confluent") {
		return false
	}
	return handler != "" || strings.HasSuffix(ifExists, "CREATE_VERSION") || r.hasAny(own+"auth.", own+"tls.", own+"proxy.", own+"canonicalize")
}

// hasAny reports whether an option begins with one of the prefixes.
func (r *reader) hasAny(prefixes ...string) bool {
	for option := range r.options {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(option, prefix) }) {
			return true
		}
	}
	return false
}

// apicurioAccess reads the route and the login, under the names of either version.
func (r *reader) apicurioAccess(c *client) {
	const own = apicurioPrefix
	auth := func(name string) string { return cmp.Or(r.text(own+"auth."+name), r.text("apicurio.auth."+name)) }
	proxy := r.proxy(own+"proxy.", r.text(own+"proxy.host"), r.text(own+"proxy.port"))
	if user := r.text(own + "proxy.username"); proxy != nil && user != "" {
		proxy.User = url.UserPassword(user, r.text(own+"proxy.password"))
	}
	c.http = httpClient(r.tls(own+"tls.", own+"request.ssl."), proxy)
	c.headers = r.headers(own + "request.headers.")
	endpoint := auth("service.token.endpoint")
	if service := r.text("apicurio.auth.service.url"); service != "" {
		endpoint = service + "/realms/" + r.text("apicurio.auth.realm") + "/protocol/openid-connect/token"
	}
	if endpoint == "" {
		c.user, c.pass = auth("username"), auth("password")
		return
	}
	c.useTokens(c.http, endpoint, auth("client.id"), auth("client.secret"), auth("client.scope"))
}
