package command

import (
	"fmt"
	"regexp"
	"strings"
)

// Aggregate names one, or all of a type.
type Aggregate struct {
	Type string `json:"type"`
	ID   string `json:"id,omitempty"`
}

// aggregateForm splits TYPE/ID at the first slash that no backslash precedes.
var aggregateForm = regexp.MustCompile(`(?s)^((?:\\/|[^/])*)(/?)(.*)$`)

// ParseAggregate reads TYPE or TYPE/ID. A slash in TYPE is written as \/.
func ParseAggregate(s string) (Aggregate, error) {
	parts := aggregateForm.FindStringSubmatch(s)
	typ := strings.ReplaceAll(parts[1], `\/`, "/")
	id := parts[3]
	if typ == "" || parts[2] != "" && id == "" {
		return Aggregate{}, fmt.Errorf("%q is not a valid aggregate: use TYPE or TYPE/ID", s)
	}
	return Aggregate{typ, id}, nil
}
