package hostile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestEscapesReachNoTerminal: rows that are set aside have commands to a terminal in their id, topic, headers and payload.
// The log, the admin port and the commands show them as text.
func TestEscapesReachNoTerminal(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	const evil, commands = "\x1b]0;owned\a\u009b31m\u202e", "\x1b\a\u009b\u202e"
	r := newRig(t)
	r.dropChecks()
	r.topic("order", map[string]string{"max.message.bytes": "2000"})
	r.start()
	r.event("order", "a", 10)
	r.arrived("order", 1)
	r.event(evil, evil, 10)
	r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, headers)
		select gen_random_uuid(), 'order', $1::text, $1, jsonb_build_object($1, string_agg(md5(n::text), '')), now(), jsonb_build_object($1, $1)
		  from generate_series(1, 500) n`, evil+"refused")
	printed := map[string]string{}
	asked := []string{"quarantine list", "quarantine list --output json", "status --admin-listen " + r.relay.Admin()}
	for _, e := range r.refused(2) {
		asked = append(asked, fmt.Sprint("quarantine show ", e.ID))
	}
	for _, command := range asked {
		stdout, stderr, _ := r.run(strings.Fields(command)...) // status fails while events are in quarantine
		printed[command] = stdout + stderr
		if strings.HasPrefix(command, "quarantine") && !strings.Contains(stdout, "owned") {
			t.Errorf("%s does not show the text:\n%s%s", command, stdout, stderr)
		}
	}
	for _, path := range []string{"/status.json", "/readyz", "/metrics"} {
		_, body, err := r.relay.Get(t.Context(), path)
		must.OK(t, err)
		printed[path] = string(body)
	}
	r.said("owned")
	r.stop()
	printed["the log"] = r.relay.Log()
	for where, text := range printed {
		if strings.ContainsAny(text, commands) {
			t.Errorf("%s commands the terminal: %q", where, text)
		}
	}
}

// TestForgedHeaders: in a table that takes anything, the column headers repeats what other columns and the relay say.
func TestForgedHeaders(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	r := newRig(t)
	r.dropChecks()
	r.topic("order", nil)
	r.start()
	forged := []string{"tenant_id", "id", "event_type", "walpost-replay"}
	for _, name := range append(forged, "own") {
		r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, tenant_id, headers)
			values (gen_random_uuid(), 'order', $1::text, 'Created', '{}', now(), 'true', jsonb_build_object($1, 'forged'))`, name)
	}
	r.refused(len(forged))
	if got := r.arrived("order", 1); len(got) != 1 || string(got[0].Key) != "own" {
		t.Errorf("%d records, the first with key %q", len(got), got[0].Key)
	}
	r.stop()
}
