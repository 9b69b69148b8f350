package registry

import (
	"strings"
	"testing"
)

func TestProbeRules(t *testing.T) {
	t.Parallel()
	const byTopicRecord = "value.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"
	for name, test := range map[string]struct {
		subject, request, answer, option string
		refused, fails                   bool
	}{
		"a sampled topic":       {subject: "t-value", answer: withRules(encrypt), refused: true},
		"a matching topic":      {subject: "outbox.order-value", answer: withRules(encrypt), refused: true},
		"a topic and a record":  {subject: "outbox.order-shop.Order", answer: withRules(encrypt), option: byTopicRecord, refused: true},
		"an inherited rule":     {request: "GET /config/t-value", answer: `{"defaultRuleSet":` + encrypt + `}`, refused: true},
		"no rule":               {subject: "t-value", answer: plainAnswer},
		"a disabled rule":       {subject: "t-value", answer: withRules(encrypt), option: "rule.executors.pii.disabled=true"},
		"another application's": {subject: "billing-value", answer: withRules(encrypt)},
		"the key's subject":     {subject: "t-key", answer: withRules(encrypt)},
		"a broken registry":     {subject: "t-value", answer: "500", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if test.request == "" {
				test.request = "GET /subjects/" + test.subject + "/versions/latest"
			}
			r := script(t, map[string]string{test.request: test.answer, "GET /subjects?": `["` + test.subject + `"]`})
			options := []string{"schema.registry.url=" + r.URL, "max.retries=0"}
			if test.option != "" {
				options = append(options, test.option)
			}
			topics := Topics{Known: []string{"t"}, Matches: func(name string) bool { return strings.HasPrefix(name, "outbox.") }}
			refused, err := ProbeRules(onTopic(t, ClassConfluentAvro, options...), topics)
			if (refused != nil) != test.refused || (err != nil) != test.fails || strings.Contains(r.log(), "POST") {
				t.Errorf("refused: %v, error: %v, requests:\n%s", refused, err, r.log())
			}
		})
	}
}
