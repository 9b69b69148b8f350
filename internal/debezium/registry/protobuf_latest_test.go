package registry

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestLatestProtobufMustAgree writes {"iban":"X","to":{"zip":7}} with latest versions that others have registered.
func TestLatestProtobufMustAgree(t *testing.T) {
	t.Parallel()
	address := object("payload.to", "zip", &kafkaconnect.Schema{Type: kafkaconnect.Int32})
	payload := object("payload", "iban", document, "to", &address)
	const to = " message To { int32 zip = 1; }"
	for latest, agrees := range map[string]bool{
		"message payload { string iban = 1; To to = 2; string note = 3;" + to + " }":                     true,
		"message Other { string iban = 2; } message payload { string iban = 1; To to = 2; }" + to:        true,
		"package a.b; message First { oneof x { string iban = 1 [to = 9]; } .a.b.To to = 2; }" + to:      true,
		"message payload { string iban = 1; A.To to = 2; message To {} } message A {" + to + " }":        true,
		"message payload { string iban = 1; To to = 2; } message To { int64 zip = 1; }":                  true,
		"message payload { string note = 1; To to = 2; string iban = 3; }" + to:                          false,
		"message payload { /* string iban = 1; */ To to = 2; enum E { iban = 1; } }" + to:                false,
		"message Other { string iban = 1; } message payload { string note = 1; To to = 2; }" + to:        false,
		"message payload { string iban = 1; To to = 2; message To { int32 floor = 1; int32 zip = 2; } }": false,
		"message payload { string iban = 1; To to = 2; } message To { double zip = 1; }":                 false,
		"message payload { string iban = 1; imported.To to = 2; }" + to:                                  false,
		`["null","string"]`: false,
	} {
		answer, err := json.Marshal(version{ID: 7, Schema: latest})
		must.OK(t, err)
		r := script(t, map[string]string{"GET /subjects/": string(answer)})
		c := onTopic(t, ClassProtobuf, "schema.registry.url="+r.URL, "auto.register.schemas=false", "use.latest.version=true")
		_, _, err = c.Convert(nil, &payload, list(text("X"), list(number(7))))
		e, failed := errors.AsType[*kafkaconnect.Error](err)
		if (err == nil) != agrees || failed && e.Passing {
			t.Errorf("%s: got %v", latest, err)
		}
	}
}

// TestComparingOutlivesTheLatestVersion checks that a value which only an earlier version matches still makes a record.
func TestComparingOutlivesTheLatestVersion(t *testing.T) {
	t.Parallel()
	for class, latest := range map[string]string{ClassProtobuf: "message M { string other = 1; }", ClassConfluentAvro: `"int"`} {
		answer, err := json.Marshal(version{ID: 7, Schema: latest})
		must.OK(t, err)
		r := script(t, map[string]string{"GET /subjects/": string(answer)})
		options := optionMap([]string{"schema.registry.url=" + r.URL, "auto.register.schemas=false", "use.latest.version=true"})
		c, err := NewComparing(class, kafkaconnect.RoleValue, options, kafkaconnect.Options{})
		must.OK(t, err)
		convert(t, c, document, text("x"))
		if !c.(*converter).LacksSchema() {
			t.Errorf("%s has written an id", class)
		}
	}
}
