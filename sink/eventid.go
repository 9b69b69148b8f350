package sink

import "github.com/walpost/walpost/internal/kafka/dedup"

// TextIDHeader follows the header id where that holds the bytes of a bytea column. It has the id as PostgreSQL prints
// it, which is the form that the quarantine stores and that finds the row.
const TextIDHeader = "walpost-id"

// EventID returns the id of a record's event as PostgreSQL prints it, or nil if the record has none.
func EventID(headers []Header) []byte {
	for i := range headers {
		if headers[i].Name != dedup.IDHeader {
			continue
		}
		if i+1 < len(headers) && headers[i+1].Name == TextIDHeader {
			return headers[i+1].Value
		}
		return headers[i].Value
	}
	return nil
}
