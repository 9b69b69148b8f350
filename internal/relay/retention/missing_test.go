package retention

import (
	"strings"
	"testing"
)

// TestI9MissingTopic: no row goes while Kafka lacks a topic that had records, and until the relay has had time to note the gap.
func TestI9MissingTopic(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 5)
	p.published()
	p.exec(`insert into walpost.checkpoint_offset (slot, topic, partition, log_offset) values ($1, 'order', 0, 5), ($1, 'empty', 0, 0)`, p.slot)
	p.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ($1, 'topic', '0/0', 1, gen_random_uuid(), 'UNKNOWN_TOPIC_OR_PARTITION', null, 'x', 'public.outbox_events', 'invented', 0, false, '[]', now())`, p.slot)
	for _, step := range []struct {
		set  string
		kept bool
	}{
		{"topic = 'invented'", false},
		{"topic = 'empty'", false},
		{"topic = 'order'", true},
		{"state = 'discarded', resolved_at = now()", false},
		{"state = 'published'", true},
		{"resolved_at = now() - interval '1 hour'", false},
		{"state = 'topic', reason = 'TOPIC_AUTHORIZATION_FAILED'", false},
	} {
		p.exec("update walpost.quarantine set " + step.set)
		r := p.sweep(!step.kept)
		if kept := r.Deleted.Rows == 0; kept != step.kept || kept != strings.Contains(r.Blocked, "topic order") || kept != strings.Contains(r.Fix.String(), "walpost recover") {
			t.Fatalf("%s: %+v", step.set, r)
		}
	}
}

// TestI9RelayCannotTellYet: no row goes while the relay says so, also where it begins to during the sweep.
func TestI9RelayCannotTellYet(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	p.old("order", 5)
	p.published()
	for _, from := range []int{1, 2} {
		s, asked := p.sweeper(false), 0
		s.Ask = func() (live Live) {
			if asked++; asked >= from {
				live.Waits = "it looks at Kafka"
			}
			return live
		}
		results, err := s.Sweep(t.Context(), p.tables())
		if err != nil || results[0].Deleted.Rows != 0 || results[0].Blocked != "it looks at Kafka" || results[0].Fix.String() == "" {
			t.Fatalf("from answer %d on: %+v, %v", from, results[0], err)
		}
	}
	if r := p.sweep(false); r.Deleted.Rows != 5 {
		t.Errorf("afterwards: %+v", r)
	}
}
