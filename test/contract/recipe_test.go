package contract

import (
	"strings"

	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
)

// kafkaTools are the classes that Kafka's scripts run.
var kafkaTools = map[string]string{
	"kafka-consumer-groups.sh":  "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
	"kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
}

// withNames replaces the manual's names in code with the arena's.
func (a *arena) withNames(code string) string {
	return strings.NewReplacer("balances", a.name, "outbox.event.account", a.topic, "kafka:9092", a.brokers[0], "\\\n", "").Replace(code)
}

// recipe returns the code blocks of a section of docs/recipes.md, with the arena's names.
func (a *arena) recipe(heading string) []string {
	blocks := manual.Read(a.t, "recipes.md", heading).Blocks("")
	if len(blocks) == 0 {
		a.t.Fatalf("recipes.md has no code below %q", heading)
	}
	for i, block := range blocks {
		blocks[i] = a.withNames(block)
	}
	return blocks
}

// runRecipe runs the code blocks of a section of docs/recipes.md.
func (a *arena) runRecipe(heading string) {
	for _, block := range a.recipe(heading) {
		switch words := strings.Fields(block); words[0] {
		case "walpost":
			a.walpost(words[1:]...).must(0)
		default:
			a.exec(block)
		}
	}
}

// resetOffsets resets the group to the earliest offsets, as a section of docs/recipes.md says.
func (a *arena) resetOffsets(heading string) {
	output := a.runKafkaTool(a.withNames(manual.Read(a.t, "recipes.md", heading).ResetCommand()))
	if a.committed() != 0 { // the tool also exits with 0 when it fails
		a.t.Fatalf("the offsets are not reset:\n%s", output)
	}
}

// runKafkaTool runs the command line of one of Kafka's scripts, and returns its output.
func (a *arena) runKafkaTool(line string) string {
	words := strings.Fields(line)
	words[0] = kafkaTools[words[0]]
	java, err := kafkaserver.JavaClient(a.t.Context(), a.t.Logf, words...)
	must.OK(a.t, err)
	tool := startProcess(a.t, nil, java.Args...)
	tool.must(0)
	return tool.output()
}
