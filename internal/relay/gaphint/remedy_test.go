package gaphint_test

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/gaphint"
)

func TestStoredStepsNameTheGap(t *testing.T) {
	t.Parallel()
	failure := stored.FailureOf("", problem.New("no privilege", problem.Do("grant it").Or("or %q", walpost.GiveUp)))
	g := checkpoint.Gap{ID: 7, Reason: checkpoint.KafkaLost, Backfill: checkpoint.Backfill{Outcome: checkpoint.Failed, Error: failure}}
	const want = `grant it; or "walpost recover --give-up REASON --gap 7". Until then new events of these topics wait in quarantine, unless kafka.on_lost_records is continue`
	if cause, hint := gaphint.DescribeBackfill(g), gaphint.Remedy(g).String(); cause != "no privilege" || hint != want {
		t.Errorf("got %q and %q, want the hint %q", cause, hint, want)
	}
}

func TestDoubtIsPartOfTheDescription(t *testing.T) {
	t.Parallel()
	g := checkpoint.Gap{Backfill: checkpoint.Backfill{Outcome: checkpoint.Doubtful, Published: true, Events: 2, Error: stored.FailureOf("", problem.New("DOUBT", "STEP"))}}
	if !strings.HasSuffix(gaphint.Describe(g), "2 events, but DOUBT") || gaphint.Remedy(g).String() != "STEP" {
		t.Errorf("got %q and the hint %q", gaphint.Describe(g), gaphint.Remedy(g).String())
	}
}

func TestHintNamesTableWithoutOID(t *testing.T) {
	for _, table := range []string{"16961 public.outbox_v2", "public.outbox_v2"} {
		g := checkpoint.Gap{Reason: checkpoint.TableUnknown, Tables: []string{table}}
		if hint := gaphint.Remedy(g).String(); !strings.Contains(hint, "(--table public.outbox_v2)") {
			t.Errorf("%q: %s", table, hint)
		}
	}
}

func TestNoGapGivesUpNext(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{checkpoint.SlotMissing, checkpoint.Upgraded, checkpoint.OldPrimary, checkpoint.TableUnknown, checkpoint.KafkaLost} {
		for _, gap := range []checkpoint.Gap{{}, {Messages: true}, {Polled: true}} {
			gap.Reason = reason
			next := gaphint.Remedy(gap).Next().String()
			if next == "" || strings.Contains(next, "--give-up") {
				t.Errorf("%s: the next step is %q", reason, next)
			}
		}
	}
}
