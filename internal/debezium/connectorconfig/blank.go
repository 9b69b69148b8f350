package connectorconfig

import (
	"regexp"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// blank is a place that a shell or a template fills in before Kafka Connect sees the file:
// ${DB_HOST}, ${DB_HOST:-db}, $DB_HOST alone, $(DB_HOST) of make, $(cat file), {{ .Values.host }}.
var blank = regexp.MustCompile(`\$\(([A-Za-z_][A-Za-z0-9_]*)\)|\$\([^()]*\s[^()]*\)|\$\{([A-Za-z_][A-Za-z0-9_]*)(:?-` + defaultText + `)?\}|^\s*\$([A-Z_][A-Z0-9_]*)\s*$|\{\{-?\s*[$.A-Za-z_][^{}]*\}\}`)

// unrenderedError is a template expression or a command substitution, which no variable can resolve.
type unrenderedError struct{ error }

func (e unrenderedError) Unwrap() error { return e.error }

// fill does so from the environment. A transform has names of its own, such as groups of a
// regular expression: there it is a name in capitals that is no group.
func (r *reading) fill(s *setting) (text string, err error) {
	if comment.MatchString(s.key) {
		return s.raw, nil
	}
	text = blank.ReplaceAllStringFunc(s.raw, func(found string) string {
		m := blank.FindStringSubmatch(found)
		name := m[1] + m[2] + m[4]
		value, set := r.env[name]
		if strings.HasPrefix(s.key, "transforms.") && (name != strings.ToUpper(name) || r.hasGroup(name)) {
			return found
		}
		// A default can be a password, and no error prints it.
		s.secret = s.secret || isSecretName(name) || name == "" && isSecretName(found)
		switch {
		case name != "" && set:
			return value
		case m[3] != "" && !strings.Contains(m[3], "$"):
			return strings.TrimPrefix(m[3], ":")[1:]
		case err != nil:
		case name != "":
			err = unsetVariable("${"+name+"} is not substituted", name)
		default:
			masked, what := "{{ … }}", " is an unrendered template expression"
			if found[0] == '$' {
				masked, what = "$(…)", " is an unexpanded command substitution"
			}
			if s.secret {
				found = masked
			}
			err = unrenderedError{&Error{Text: found + what, Fix: problem.Plain("pass the rendered file, or the connector's URL in Kafka Connect")}}
		}
		return found
	})
	for _, m := range filled.FindAllStringSubmatch(text, -1) {
		if _, set := r.env[m[1]]; !set && err == nil && r.owns(s, m[1]) {
			err = &Error{
				Text: "${" + m[1] + "} is a placeholder of the transform, but a shell, Docker Compose or Terraform substitutes it as a variable",
				Fix:  problem.Plain("use $${" + m[1] + "} for Docker Compose and Terraform, and \\${" + m[1] + "} where a shell replaces variables"),
			}
		}
	}
	return text, err
}

// filled is a variable that another tool replaces, as walpost writes it.
var filled = regexp.MustCompile(`\$\{(?:env|terraform):([^{}:]*)\}`)

// owns says that a transform has a name itself: a group of a regular expression, or a part of a topic. With a
// variable in its place all events would go to one topic.
func (r *reading) owns(s *setting, name string) bool {
	switch {
	case !strings.HasPrefix(s.key, "transforms."):
		return false
	case strings.HasSuffix(s.key, ".topic.format"):
		return name == "topic" || name == "timestamp"
	}
	return name == "routedByValue" || r.hasGroup(name)
}

func (r *reading) hasGroup(name string) bool {
	for _, s := range r.connector.order {
		if strings.HasSuffix(s.key, "regex") && strings.Contains(s.raw, "(?<"+name+">") {
			return true
		}
	}
	return false
}

// remark is a comment after a value, where Java knows none.
var remark = regexp.MustCompile(`\s#(\s|$)`)

// named are keys with the names of columns, tables, hosts and the like. With a comment in them Debezium starts
// at best, and finds nothing of that name.
var named = regexp.MustCompile(`\.table\.field\.|\.route\.by\.field$|\.include\.list$|^message\.key\.columns$|^database\.(hostname|user|dbname)$`)

// explained finds the one cause of many faults: a comment that became a part of the value.
func explained(s *setting, v verdict) verdict {
	const why, hint = "the trailing comment is read as part of the value, as it is in Java", "put the comment on a line of its own"
	at := remark.FindStringIndex(s.raw)
	if s.secret || at == nil {
		return v
	}
	// Debezium runs where the comment spoils one name of several, or one that is to be left out, and so does
	// walpost: neither finds anything by that name.
	runs := strings.HasSuffix(s.key, ".exclude.list") || strings.HasSuffix(s.key, ".include.list") && len(splitPatterns(s.raw[:at[0]]+"#")) > 1
	switch {
	case v.severity == SeverityRefused, v.decision == Honoured && named.MatchString(s.key) && !runs:
		return refused(why, hint)
	case v.decision == Honoured && v.severity == SeveritySame && runs:
		return advised(v.does, why, hint)
	}
	return v
}
