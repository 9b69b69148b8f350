package comparecmd

import (
	"testing"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

func TestOnlySchemaIDDiffers(t *testing.T) {
	const header = "apicurio.value.globalId"
	ours := &sink.Record{Partition: sink.ByKey, Value: []byte("\x02\x02"), Headers: []sink.Header{{Name: header, Value: []byte{9}}}}
	e := &expected{apicurio: &codec.SchemaIDs{Value: codec.SchemaID{Header: header}}}
	e.setRecord(ours, false)
	for value, want := range map[string]bool{"\x00\x00\x00\x00\x04\x02\x02": true, "\x00\x00\x00\x00\x04\x02\x04": false} {
		theirs := &dedup.Record{Record: codec.Record{Value: []byte(value)}}
		found := e.differences(theirs, digestOf(theirs.Value))
		if len(found) != 2 {
			t.Fatalf("%q: %d differences, want the value and the header", value, len(found))
		}
		for _, d := range found {
			if (d.Setting == "debezium.apicurio_version") != want || d.Explanation != "" {
				t.Errorf("%q: %+v", value, d)
			}
		}
	}
}
