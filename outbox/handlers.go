package outbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// Handlers are a consumer's handlers by event type. Tx is pgx.Tx or *sql.Tx. The zero value is empty; fill it with [On]
// before you create the consumer.
//
// A consumer that has them in ConsumerOptions.Handlers ignores an event of another type, unless one of its instances
// has had a handler for that event in the last five minutes. Such an event is parked as [Unhandled] for that instance,
// so a deploy loses no event of a new type.
type Handlers[Tx any] struct {
	routes map[route]map[int]func(context.Context, Tx, Message) error // by schema version
}

// route selects the events of a handler. An empty aggregate type matches all.
type route struct{ eventType, aggregateType string }

// OnOptions select the events of one type that a handler gets.
type OnOptions struct {
	// AggregateType limits the handler to one aggregate type, for which it replaces the handlers without this limit.
	AggregateType string
	// SchemaVersions are those that the handler can read. The default is 1.
	SchemaVersions []int
}

// On adds the handler of an event type, once for each of the options. The type "" is that of records that name none.
// The handler gets the payload as [Message.Decode] reads it. An event fails if no handler reads its schema version.
//
// On panics if the handler is nil, or if its events already have one.
func On[Tx, Payload any](hs *Handlers[Tx], eventType string, handler func(context.Context, Tx, Message, Payload) error, options ...OnOptions) {
	if handler == nil {
		panic(fmt.Sprintf("outbox: the handler of %q is nil", eventType))
	}
	decoding := func(ctx context.Context, tx Tx, m Message) error {
		var payload Payload
		if err := m.Decode(&payload); err != nil {
			return err
		}
		return handler(ctx, tx, m, payload)
	}
	if len(options) == 0 {
		options = []OnOptions{{}}
	}
	for _, o := range options {
		if len(o.SchemaVersions) == 0 {
			o.SchemaVersions = []int{1}
		}
		for _, version := range o.SchemaVersions {
			hs.add(route{eventType, o.AggregateType}, version, decoding)
		}
	}
}

func (hs *Handlers[Tx]) add(r route, version int, handler func(context.Context, Tx, Message) error) {
	switch {
	case version < 1:
		panic(fmt.Sprintf("outbox: the handler of %q has schema version %d, but versions start at 1", r.eventType, version))
	case hs.routes[r][version] != nil:
		panic(fmt.Sprintf("outbox: schema version %d of %q already has a handler", version, r.eventType))
	case hs.routes == nil:
		hs.routes = map[route]map[int]func(context.Context, Tx, Message) error{}
	}
	if hs.routes[r] == nil {
		hs.routes[r] = map[int]func(context.Context, Tx, Message) error{}
	}
	hs.routes[r][version] = handler
}

// Handle calls the message's handler. It is the [Handler] or [SQLHandler] to pass to a consumer that has hs in its
// options, and it can be wrapped like one. It fails without a handler, because only that consumer can ignore an event safely.
func (hs *Handlers[Tx]) Handle(ctx context.Context, tx Tx, m Message) error {
	versions := hs.find(&m)
	if versions == nil {
		return Permanent(fmt.Errorf("the event type %.60q has no handler: to ignore such events, set the option Handlers", m.Type))
	}
	handler := versions[max(m.SchemaVersion, 1)]
	if handler == nil {
		return Permanent(fmt.Errorf("no handler reads schema version %d of %q", m.SchemaVersion, m.Type))
	}
	return handler(ctx, tx, m)
}

// find returns the handlers of the message's type by schema version, or nil.
func (hs *Handlers[Tx]) find(m *Message) map[int]func(context.Context, Tx, Message) error {
	if versions := hs.routes[route{m.Type, m.AggregateType}]; versions != nil {
		return versions
	}
	return hs.routes[route{m.Type, ""}]
}

// AnyHandlers is a *Handlers[pgx.Tx] or a *Handlers[*sql.Tx].
type AnyHandlers interface {
	has(*Message) bool
	// encode returns the argument handlers of the SQL functions.
	encode() (string, error)
	// check returns an error if there are no handlers, or if they are for another driver.
	check(database) error
}

func (hs *Handlers[Tx]) has(m *Message) bool { return hs.find(m) != nil }

func (hs *Handlers[Tx]) encode() (string, error) {
	types := map[string][]string{}
	for r := range hs.routes {
		types[r.eventType] = append(types[r.eventType], r.aggregateType)
	}
	text, err := json.Marshal(types)
	return string(text), err
}

func (hs *Handlers[Tx]) check(db database) error {
	if hs == nil || len(hs.routes) == 0 {
		return errors.New("Handlers is empty, so every event would be ignored")
	}
	_, fits := any(hs).(*Handlers[pgx.Tx])
	if _, onSQL := db.(sqlDatabase); onSQL {
		_, fits = any(hs).(*Handlers[*sql.Tx])
	}
	if !fits {
		return fmt.Errorf("a %T does not fit the database's driver", hs)
	}
	return nil
}
