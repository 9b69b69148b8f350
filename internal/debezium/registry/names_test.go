package registry

import (
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/registry"
)

// objectWith returns the schema of an expanded object with one member.
func objectWith(name, member string, of *kafkaconnect.Schema) *kafkaconnect.Schema {
	return &kafkaconnect.Schema{Type: kafkaconnect.Struct, Optional: true, Name: name, Fields: []kafkaconnect.Field{{Name: member, Schema: of}}}
}

func TestScrubbedNames(t *testing.T) {
	d := dialect{scrub: true}
	for name, want := range map[string]string{"a~b": "a_7Eb", "c*d": "c_d", "a%2Ab": "a_252Ab", "a b+": "a_b_2B", "1a": "x1a"} {
		if got := d.clean(name); got != want {
			t.Errorf("%s becomes %s, want %s", name, got, want)
		}
	}
}

func TestLettersInNames(t *testing.T) {
	options := map[string]string{"apicurio.registry.url": "http://registry.example", "schema.registry.url": "http://registry.example"}
	apicurio, confluent := start(t, ClassApicurioAvro, kafkaconnect.RoleValue, options), start(t, ClassConfluentAvro, kafkaconnect.RoleValue, options)
	for name, want := range map[string]bool{"größe": true, "名前1": true, "1ö": false, "ö-": false, "€": false, "𝒜": false} {
		s := objectWith("payload", name, objectWith("payload."+name, "x", document))
		if err := apicurio.Check(s); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
		if confluent.Check(s) == nil {
			t.Errorf("Confluent's converter accepts %s", name)
		}
	}
}

func TestObjectsWithOneName(t *testing.T) {
	c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{"schema.registry.url": "http://registry.example", "scrub.invalid.names": "true"})
	for second, want := range map[*kafkaconnect.Schema]bool{
		objectWith("payload.a.b", "x", document): true, objectWith("payload.a.b", "y", document): false, objectWith("payload.a.b", "x", raw): false,
	} {
		s := objectWith("payload", "a", objectWith("payload.a", "b", objectWith("payload.a.b", "x", document)))
		s.Fields = append(s.Fields, kafkaconnect.Field{Name: "a.b", Schema: second})
		if err := c.Check(s); (err == nil) != want {
			t.Errorf("%+v: %v", second.Fields, err)
		}
	}
}

func TestLatestUnion(t *testing.T) {
	r := registry.Start(map[string]string{"t-value": `["null",{"type":"record","name":"payload","fields":[{"name":"a","doc":"x","type":["null","int"]}]}]`})
	defer r.Close()
	c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{"schema.registry.url": r.URL, "auto.register.schemas": "false", "use.latest.version": "true"})
	c.Topic("t")
	if got := convert(t, c, expanded, list(number(1))); got != "00"+"00000001"+"02"+"0202" {
		t.Errorf("got %s", got)
	}
}
