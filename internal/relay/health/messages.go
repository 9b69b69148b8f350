package health

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// ExcludePrefixHint is the alternative for quarantined logical messages that a connector publishes only by default.
var ExcludePrefixHint = problem.If("these logical messages are another tool's",
	"add their prefix, which %q prints, to message.prefix.exclude.list, restart walpost, and run %q", walpost.QuarantineShow, walpost.Discard)

// ExcludeTopicHint is ExcludePrefixHint for messages that wait for their topic, which all prefixes share.
func ExcludeTopicHint(topic string) *problem.Remedy {
	return problem.If("all logical messages for topic "+topic+" are another tool's",
		"add their prefix, which %q prints, to message.prefix.exclude.list, restart walpost, and run %q", walpost.QuarantineShow, walpost.DiscardTopic.With(topic))
}
