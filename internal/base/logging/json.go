package logging

import (
	"bytes"
	"encoding/json"
	"slices"
)

// dataFields are the JSON fields that hold users' data, or SQL, files and commands that must run as printed.
var dataFields = []string{
	"event_id", "key", "aggregate", "aggregate_id", "aggregate_type", "aggregates", "tenant", "headers", "payload",
	"schema", "table", "tables", "column", "columns", "value", "values", "default", "help",
	"sql", "statements", "do", "proposal", "mend", "replay",
}

// MaskJSON applies Mask to each string value outside dataFields. data is the output of encoding/json, and stays valid.
func MaskJSON(data []byte) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	copied, isData := 0, false
	for i := 0; i < len(data); i++ {
		if data[i] != '"' {
			continue
		}
		start := i
		for i++; data[i] != '"'; i++ {
			if data[i] == '\\' {
				i++
			}
		}
		if bytes.HasPrefix(data[i+1:], []byte(":")) { // a field's name, which also applies to the items of its array
			isData = slices.Contains(dataFields, string(data[start+1:i]))
			continue
		}
		var text string
		if isData || json.Unmarshal(data[start:i+1], &text) != nil {
			continue
		}
		if masked := Mask(text); masked != text {
			out.Write(data[copied:start])
			_ = encoder.Encode(masked)  // a string always encodes
			out.Truncate(out.Len() - 1) // the encoder's newline
			copied = i + 1
		}
	}
	return append(out.Bytes(), data[copied:]...)
}
