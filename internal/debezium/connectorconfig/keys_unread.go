package connectorconfig

import "strings"

// inertValues are the values with which an unread key changes nothing.
var inertValues = map[string]string{
	"quarkus.profile":                   "prod",
	"quarkus.kubernetes-config.enabled": "false",
	"quarkus.otel.enabled":              "false",
	"quarkus.otel.sdk.disabled":         "true",
}

// decideUnread reports a key that walpost does not read, and that is not known to be harmless.
func decideUnread(*reading, *setting) verdict {
	return differs(Ignored, "walpost does not read this key", "with Debezium, it may change other settings or the records",
		"write any settings that it supplies into this file, and compare the records in a shadow run")
}

// ignoreOnly ignores the listed families of keys below a prefix, and inertValues. It reports any other key as unread.
func ignoreOnly(prefix, why string, families ...string) decide {
	return func(r *reading, s *setting) verdict {
		key := strings.ReplaceAll(s.key, "-", ".") + "." // a variable's name has no dashes
		for _, family := range families {
			if strings.HasPrefix(key, prefix+family+".") {
				return ignored(why)
			}
		}
		if inert, listed := inertValues[s.key]; listed && strings.TrimSpace(s.value) == inert {
			return ignored("with this value, it changes neither other settings nor the records")
		}
		return decideUnread(r, s)
	}
}
