package quarantinecmd

import (
	"bytes"
	"errors"
	"unicode"
	"unicode/utf8"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/route"
)

// errNotSerialized refuses a key or a payload that the consumers of a topic with a schema registry could not read.
var errNotSerialized = &problem.Error{
	Code: cli.Usage, Err: errors.New("nothing was replaced: the new key or payload is not in the schema registry's format, and cannot be converted for this event"),
	Fix: problem.Do("insert a corrected row into the outbox and discard this event with %q", walpost.Discard).
		Or("or, to keep the event's place, pass a payload that the registry's serializer has written"),
}

// checkFormat refuses a key that a registry's converter would have to serialize, and notes such a payload.
func (f *replacing) checkFormat() error {
	if f.run.Connector == nil || f.key == nil && f.payload == nil {
		return nil
	}
	translator, err := f.run.NewOutbox(f.run.Config, f.run.Conn.Config()).NewTranslator()
	if err != nil {
		return err
	}
	ids := route.SchemaIDsOf(translator).All
	if f.key != nil && !isSerialized([]byte(*f.key), ids.Key) {
		return errNotSerialized
	}
	f.schemaID = ids.Value
	// An id in a header comes only from a conversion.
	f.converts = f.payload != nil && (ids.Value.Header != "" || !isSerialized(f.payload, ids.Value))
	return nil
}

// breaksFormat reports whether the payload is plain and would replace a value that a registry's converter has
// written. BinaryDataConverter passes bytea on without its delegate, so the old value may be plain as well.
func (f *replacing) breaksFormat(old []byte) bool {
	return !isSerialized(f.payload, f.schemaID) && (len(old) == 0 || f.schemaID.Header != "" || isSerialized(old, f.schemaID))
}

// isSerialized reports whether data can be a converter's output. If the id is in a header, only text is ruled out.
func isSerialized(data []byte, id codec.SchemaID) bool {
	if id.Header != "" {
		return !utf8.Valid(data) || bytes.ContainsFunc(data, func(c rune) bool { return unicode.IsControl(c) && !unicode.IsSpace(c) })
	}
	_, found := id.Cut(data)
	return found || id == (codec.SchemaID{})
}
