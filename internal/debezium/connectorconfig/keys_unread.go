package connectorconfig

import "strings"

// decideUnread reports a key that walpost does not read, and that is not known to be harmless.
func decideUnread(*reading, *setting) verdict {
	return differs(Ignored, "walpost does not read this key", "with Debezium, it may change other settings or the records",
		"write any settings that it supplies into this file, and compare the records in a shadow run")
}

// ignoreOnly ignores the listed families of keys below a prefix, and reports any other key as unread.
func ignoreOnly(prefix, why string, families ...string) decide {
	return func(r *reading, s *setting) verdict {
		key := strings.ReplaceAll(s.key, "-", ".") + "." // a variable's name has no dashes
		for _, family := range families {
			if strings.HasPrefix(key, prefix+family+".") {
				return ignored(why)
			}
		}
		return decideUnread(r, s)
	}
}
