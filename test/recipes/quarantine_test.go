package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// continueAfterDiscard runs the statement that locate prints for a consumer that waits for a discarded version.
func continueAfterDiscard(s *shop, order string) {
	s.t.Helper()
	s.awaitTrue(consumerRole, `select exists (select from parked_events where aggregate_id = $1)`, order)
	locate := manual.Read(s.t, "troubleshooting.md", "An event had no effect").Line("$ walpost locate")
	locate = manual.Fill(s.t, locate, "$ ", "", "42", order, "postgres://db/billing", shell.Quote(s.consumer.dsn))
	result := s.shExit(3, relayRole, locate)
	s.psql(consumerRole, s.printed(result.Stdout, `(select continue_at\(.*\))`))
}

func TestQuarantineCommands(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "quarantine.md", "Quarantine")
	s := newShop(t, options{})
	run := func(command, number string) {
		t.Helper()
		s.sh(relayRole, manual.Fill(t, page.Line(command), "17", number))
	}

	replaced, number := s.writeOversized("replaced")
	s.sh(relayRole, page.Line("quarantine list"))
	run("quarantine show", number)
	s.writeFile("event.json", `"short"`)
	run("quarantine replace", number)
	s.awaitTrue(consumerRole, `select exists (select from effects where event_id = $1 and payload = '"short"')`, replaced)

	discarded, number := s.writeOversized("discarded")
	run("quarantine discard", number)
	s.app.forget(discarded)
	continueAfterDiscard(s, "discarded")

	_, number = s.writeOversized("retried")
	s.allowOversized()
	run("quarantine retry", number)
	s.finish(outcome{})
	s.wantTopicInOrder()
}

// TestRetryWithoutRelay empties the quarantine as before going back to Debezium, and then undoes a discard.
func TestRetryWithoutRelay(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	_, discarded := s.writeOversized("discarded")
	s.sh(relayRole, "walpost quarantine discard --reason mistake "+discarded)
	refused, _ := s.writeOversized("refused")
	s.stopWithBacklog()
	s.allowOversized()

	s.sh(relayRole, manual.Read(t, "from-debezium.md", "Going back").Step(2).Inline("--offline"))
	s.awaitRecordOf(s.topic, refused)

	s.startRelay()
	undo := manual.Read(t, "quarantine.md", "Replacing and discarding").Inline("retry ID")
	s.sh(relayRole, "walpost quarantine "+manual.Fill(t, undo, "ID", discarded))
	s.finish(outcome{})
}
