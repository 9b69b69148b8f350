package registry

import (
	"errors"
	"time"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

const (
	// idPatience is how long the stream waits for Apicurio Registry to confirm a cached id.
	idPatience = time.Second
	// rulesPeriod is how often the rules of a cached schema are read again.
	rulesPeriod = 5 * time.Minute
	// rulesPatience is how long each request for them may take. It lets the next address answer for a silent one.
	rulesPatience = overdue + time.Second
)

// recheck asks again about a cached id, under the subject that gave it. own is the subject of the current record.
// Events with a cached id must flow during an outage, so without an answer the id is kept for another period.
func (c *converter) recheck(w *written, key schemaKey, own subject, known *schema) (*written, error) {
	began := c.now()
	if began.Before(c.silentUntil) {
		w.recheckAt = c.silentUntil
		return w, nil
	}
	id, err := c.store.recheck(w, c.kind(), known.text)
	no, isRefusal := errors.AsType[*refusal](err)
	_, hasRule := errors.AsType[*ruleError](err)
	switch {
	case hasRule, isRefusal && !no.outage:
		return c.requestAgain(key, w.at, own, known)
	case err != nil && c.now().Sub(began) >= idPatience: // or each cached schema would cost such a wait
		c.silentUntil = c.now().Add(c.recheckAfter)
	case err == nil && id > 0 && id != w.id:
		w.id = id
		changed := c.withID(id, known.text, known)
		w.prefix = changed.prefix
		w.headers = changed.headers
	}
	w.recheckAt = c.now().Add(c.recheckAfter)
	return w, nil
}

// requestAgain replaces an id that the registry does not confirm. If the subject that gave the id refuses the schema,
// the record's own subject decides.
func (c *converter) requestAgain(key schemaKey, former, own subject, known *schema) (*written, error) {
	delete(c.numbers, key)
	w, err := c.request(key, former, known)
	e, failed := errors.AsType[*kafkaconnect.Error](err)
	if former != own && (failed && e.SchemaRefused || err == nil && w.lacking) {
		return c.request(key, own, known)
	}
	return w, err
}

// recheck looks the schema up, because a registration can add a version each time, or fail for an existing one.
func (a *apicurio) recheck(w *written, kind, text string) (int64, error) {
	quick := *a
	quick.client = a.within(idPatience)
	quick.stopRegistering()
	return quick.id(w.at, kind, text)
}

// recheck repeats the requests of a start for the rules in their answers. It keeps the id, as Confluent's converters do.
func (c *confluent) recheck(w *written, kind, text string) (int64, error) {
	quick := *c
	quick.client = c.within(rulesPatience)
	var err error
	if c.usesLatest {
		_, _, err = quick.latest(w.at)
	} else {
		_, err = quick.id(w.at, kind, text)
	}
	_, isRefusal := errors.AsType[*refusal](err)
	if isRefusal {
		return w.id, nil
	}
	return w.id, err
}
