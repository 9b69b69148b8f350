package config

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Setting is one effective value, for printing.
type Setting struct {
	Name   string `json:"name"`
	Value  any    `json:"value"` // sizes in bytes, durations as text
	Origin string `json:"origin"`
	Secret bool   `json:"secret,omitempty"`

	text string
}

// Text is the value on one line, as it can be written in the configuration file.
func (s Setting) Text() string { return s.text }

// Settings lists every value with its origin, in the order of the table, with
// the secrets masked.
func (c *Config) Settings() []Setting {
	options := Options()
	settings := make([]Setting, len(options))
	for i := range options {
		o := &options[i]
		s := Setting{Name: o.Name, Origin: c.origins[o.Name].Text, Secret: o.Secret}
		s.Value, s.text = show(o.at(c))
		if o.Name == "debezium.properties" { // these are not expanded
			s.text = strings.ReplaceAll(s.text, dollar+"{", "${")
		}
		if o.Secret && s.Value != "" || strings.Contains(s.text, "PRIVATE KEY-----") {
			s.Value, s.text = Masked, Masked
		}
		if o.Name == dsnKey && c.shownDSN != "" {
			s.Value, s.text = show(&c.shownDSN)
		}
		settings[i] = s
	}
	return settings
}

// Reread reads the named secret from its file again: it may have been rotated. It gives an
// empty text where that fails. Nil: the value came from no file.
func (c *Config) Reread(name string) func() string { return c.reread[name] }

// Origin says where the value of the named option came from.
func (c *Config) Origin(name string) string { return c.origins[name].Text }

// IsSet reports whether the named option was given explicitly.
func (c *Config) IsSet(name string) bool {
	origin := c.Origin(name)
	return origin != "" && origin != fromDefault
}

// show gives a value for JSON and for people. A list is never null in JSON.
func show(at any) (value any, text string) {
	switch p := at.(type) {
	case *string:
		if strings.ContainsAny(*p, ` #"`) || !readsBack(*p) {
			return *p, strconv.Quote(strings.ReplaceAll(*p, "${", dollar+"{"))
		}
		return *p, *p
	case *bool:
		return *p, strconv.FormatBool(*p)
	case *int:
		return *p, strconv.Itoa(*p)
	case *walSize:
		return show((*Size)(p))
	case *Size:
		return int64(*p), p.String()
	case *time.Duration:
		text = FormatDuration(*p)
		return text, text
	case *[]string:
		return append([]string{}, *p...), listText(*p, YAMLList(*p, YAMLText))
	case *map[string]string:
		pairs := map[string]string{}
		var items, entries []string
		for _, name := range slices.Sorted(maps.Keys(*p)) {
			v := Mask((*p)[name], IsSecretName(name))
			pairs[name] = v
			items, entries = append(items, name+"="+v), append(entries, YAMLText(name)+": "+YAMLText(v))
		}
		text = cmp.Or(strings.Join(items, ", "), "[]")
		if read, _ := parsePairs(text); len(pairs) > 0 && (!readsBack(text) || !maps.Equal(read, pairs)) {
			text = "{" + strings.Join(entries, ", ") + "}"
		}
		return pairs, text
	case *[]Table:
		text = YAMLList(*p, Table.YAML)
		var names []string
		for _, t := range *p {
			if t.Columns == (Columns{}) && len(t.Headers)+len(t.HeaderValues)+len(t.Ignore) == 0 && t.RetentionCondition+t.SnapshotCondition == "" {
				names = append(names, t.String())
			}
		}
		if len(names) == len(*p) {
			text = listText(names, text)
		}
		return append([]Table{}, *p...), text
	default:
		return nil, ""
	}
}

// listText joins the items with commas, or returns their YAML if that would be read differently.
func listText(items []string, yaml string) string {
	if text := strings.Join(items, ", "); readsBack(text) && slices.Equal(splitList(text), items) {
		return text
	}
	return yaml
}
