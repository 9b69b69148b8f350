package template

import (
	"slices"
	"strings"
)

// Unfiltered returns a placeholder without its filters, such as <schema>.
func (p Part) Unfiltered() string { return Part{Field: p.Field, Header: p.Header}.String() }

// Placeholders returns the distinct unfiltered placeholders, from left to right.
func (t Template) Placeholders() (names []string) {
	for _, p := range t {
		if p.Field != Literal && !slices.Contains(names, p.Unfiltered()) {
			names = append(names, p.Unfiltered())
		}
	}
	return names
}

// CutMapKey splits a key of topics.map such as <schema>:tenant_a. placeholder is empty if the whole key is a value.
func CutMapKey(key string) (placeholder, value string) {
	if name, value, found := strings.Cut(key, ">:"); found && strings.HasPrefix(name, "<") {
		return name + ">", value
	}
	return "", key
}
