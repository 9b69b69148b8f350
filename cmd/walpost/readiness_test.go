package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestReadinessPageHasEveryState(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/probes.md")
	must.OK(t, err)
	for _, state := range health.States {
		if !strings.Contains(string(page), "\n| `"+string(state)+"` | ") {
			t.Errorf("probes.md lacks the state %s", state)
		}
	}
}

// commonCodes are named at the top of codes.md.
var commonCodes = []string{
	"no_relay", "lagging", "kafka_unreachable", "kafka_refuses", "postgres_unreachable", "topic_missing", "quarantined", "older_rows", "slot_lost", "gap",
}

// withStep are the codes whose next step is on the page. A test in test/recipes runs that of slot_recovered.
var withStep = append([]string{"slot_recovered"}, commonCodes...)

// leadsToStatus matches a next step that the page leaves out, because it needs the output of status, or is no step.
var leadsToStatus = regexp.MustCompile(`\bhint\b|the detail|^Run "walpost status"|^No action is needed`)

func TestReferencePageOfCodes(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString("# Finding codes\n\n`walpost status`, the status page, [`/readyz`](probes.md#readiness) and the metric `walpost_finding` report these codes. " +
		"**Run `walpost status` first:** it shows each finding's cause and fix, and who can apply it. This page explains the codes, and has the next step only for the most common ones. The [results of `check` and `verify`](check-and-verify.md) are separate.\n\n" +
		"The severity is that of the [alert](../monitoring.md#alerts): `page` if events are late, misrouted or may be lost, `ticket` for any other fault, and `none` for information. " +
		"A code that makes one relay unready pages only after no relay has been ready for several minutes, so a restart or a standby relay pages nobody.\n\n")
	var links []string
	for _, name := range commonCodes {
		if !slices.ContainsFunc(health.Codes(), func(c health.Code) bool { return c.String() == name }) {
			t.Errorf("there is no code %s", name)
		}
		links = append(links, fmt.Sprintf("[`%s`](#%[1]s)", name))
	}
	fmt.Fprintf(&b, "The common codes are %s.\n", strings.Join(links, ", "))
	for _, code := range health.Codes() {
		k := code.Kind()
		if k.Meaning == "" || k.Next == nil || k.Cause == "" || strings.Contains(k.Next.String(), "](") {
			t.Errorf("%s needs a cause, a meaning, and a next step without links", code)
		}
		if k.Impact >= health.Delays && k.Alert == health.Ticket {
			t.Errorf("%s delays events, so it must page", code)
		}
		fmt.Fprintf(&b, "\n## %s\n\nSeverity: `%s`. %s\n", code, k.Alert, k.Meaning)
		if next := k.Next.String(); slices.Contains(withStep, code.String()) && !leadsToStatus.MatchString(next) {
			fmt.Fprintf(&b, "\nNext step (%s): %s.\n", k.Role, strings.ReplaceAll(next, `"`, "`"))
		}
	}
	comparePage(t, "codes.md", "internal/relay/health/codes.go", b.String())
}
