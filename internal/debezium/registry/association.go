package registry

import (
	"cmp"
	"net/http"
	"net/url"
	"time"
)

// maxAssociations bounds the number of topics whose association is cached.
const maxAssociations = 10_000

// associations implements Confluent's default strategy, AssociatedNameStrategy: the
// registry can associate a topic with a subject of any name.
type associations struct {
	client   *client
	cluster  string        // Kafka's cluster id, or - for any
	part     string        // key or value
	required bool          // there is no fallback strategy
	expiry   time.Duration // of the cache; 0: never

	subjects map[string]string // by topic; empty: it has no association
	until    time.Time
}

// subject returns the subject of a topic, or "" if the fallback strategy names it.
func (a *associations) subject(topic string, now func() time.Time) (string, error) {
	if a.expiry > 0 && now().After(a.until) {
		clear(a.subjects)
		a.until = now().Add(a.expiry)
	}
	if name, ok := a.subjects[topic]; ok {
		return name, nil
	}
	var found []struct {
		Subject string `json:"subject"`
	}
	path := "associations/resources/" + url.PathEscape(cmp.Or(a.cluster, "-")) + "/" + url.PathEscape(topic) + "?resourceType=topic&associationType=" + a.part
	var err error
	if a.required {
		_, err = a.client.ask(http.MethodGet, path, "", &found)
	} else {
		err = a.client.askOptional(path, &found)
	}
	if err != nil {
		return "", err
	}
	name := ""
	switch {
	case len(found) > 1:
		return "", &refusal{status: http.StatusConflict, message: "the topic is associated with several subjects"}
	case len(found) == 1:
		name = found[0].Subject
	case a.required:
		return "", &refusal{status: http.StatusNotFound, message: "the topic is associated with no subject, and subject.name.strategy.fallback.type is NONE"}
	}
	if len(a.subjects) >= maxAssociations {
		clear(a.subjects)
	}
	a.subjects[topic] = name
	return name, nil
}
