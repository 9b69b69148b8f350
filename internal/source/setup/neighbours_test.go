package setup

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// TestQuarantineOfACursor: while there is the cursor of a relay that polls, that relay publishes what it has in quarantine. When an
// operator has deleted the cursor, the slot takes these events, and those that are decided on. If a relay does not poll any more, that shows.
func TestQuarantineOfACursor(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		cfg := s.config(t, "app", pgserver.Superuser)
		if _, err := Install(t.Context(), cfg, pollOptions("walpost.poll")); err != nil {
			t.Fatal(twoLines(err))
		}
		s.exec(t, "app",
			"update walpost.checkpoint set lsn = '0/9', system_identifier = (select system_identifier::text from pg_control_system()), "+
				`publication = format('{"Name": "poll", "Insert": true, "Tables": [{"Schema": "public", "Name": "outbox_events", "OID": %s}]}', 'outbox_events'::regclass::oid), `+
				"tables = array['outbox_events'::regclass::oid || ' public.outbox_events']",
			`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
			 values ('walpost.poll', 'refused', '7/8', 1, gen_random_uuid(), '', null, 'a', '', 't', 0, false, '[]', now())`)
		opt := options("walpost")
		opt.Checkpoint = true
		conn, err := pg.Connect(t.Context(), cfg, "walpost/test")
		must.OK(t, err)
		defer func() { _ = conn.Close(t.Context()) }()
		for _, step := range []struct{ before, note, owner, stranded string }{
			{"update walpost.poll_cursor set lease_until = now()", "only a relay that polls with that cursor can publish them", "walpost.poll 7/8", ""},
			{"update walpost.poll_cursor set lease_until = now() - interval '2 minutes'", "only a relay that polls with that cursor can publish them", "walpost.poll 7/8", "delete from walpost.poll_cursor"}, // the slot is there now
			{"delete from walpost.poll_cursor", "moved from dropped cursor \"walpost.poll\" to this slot: 1", "walpost 0/0", `run "walpost init"`},
			// A replay would publish again what was discarded.
			{"update walpost.quarantine set slot = 'walpost.poll', commit_lsn = '7/8', state = 'discarded', resolved_by = 'me'", "", "walpost 0/0", ""},
		} {
			s.exec(t, "app", step.before)
			list, err := Stranded(t.Context(), conn, opt.Slot, opt.Tables)
			if err != nil || len(list) > 0 != (step.stranded != "") || len(list) > 0 && !strings.Contains(list[0].Hint(), step.stranded) {
				t.Errorf("without a relay: %v, %v; want %q", list, err, step.stranded)
			}
			r, err := Install(t.Context(), cfg, opt)
			if err != nil {
				t.Fatal(twoLines(err))
			}
			if note := r.Items[len(r.Items)-1].Note; !strings.Contains(note, step.note) {
				t.Errorf("%q does not say: %s", note, step.note)
			}
			var owner string
			if err := conn.QueryRow(t.Context(), "select slot || ' ' || regexp_replace(commit_lsn::text, '/0+(.)', '/\\1') from walpost.quarantine").Scan(&owner); err != nil || owner != step.owner {
				t.Errorf("the event is in quarantine of %s, %v; want %s", owner, err, step.owner)
			}
		}
		if list, err := Stranded(t.Context(), conn, opt.Slot, opt.Tables); err != nil || len(list) > 0 {
			t.Errorf("without a relay: %v, %v", list, err)
		}
	})
}

// TestCursorTakesQuarantine of a cursor that an operator has deleted, and of a slot that was dropped. No new row may have the position of one
// of these events: it would count as handled.
func TestCursorTakesQuarantine(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		cfg := s.config(t, "app", pgserver.Superuser)
		for _, name := range []string{"walpost.poll", "next.poll"} {
			if _, err := Install(t.Context(), cfg, pollOptions(name)); err != nil {
				t.Fatal(twoLines(err))
			}
		}
		s.exec(t, "app",
			"insert into walpost.checkpoint (slot, lsn, system_identifier, timeline, kafka_cluster) select 'dropped', '0/9', system_identifier, 1, '' from walpost.checkpoint where slot = 'walpost.poll'",
			"update walpost.checkpoint set tables = array['outbox_events'::regclass::oid || ' public.outbox_events']",
			`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
			 select slot, 'refused', '0/8', 1, gen_random_uuid(), '', null, slot, '', 't', 0, false, '[]', now() from unnest(array['walpost.poll', 'dropped']) slot`,
			"delete from walpost.poll_cursor where source = 'walpost.poll'")
		conn, err := pg.Connect(t.Context(), cfg, "walpost/test")
		must.OK(t, err)
		defer func() { _ = conn.Close(t.Context()) }()
		opt := pollOptions("next.poll")
		if list, err := Stranded(t.Context(), conn, opt.Slot, opt.Tables); err != nil || len(list) != 2 || !strings.Contains(list[0].Hint(), `cursor "next.poll", run "walpost init"`) {
			t.Errorf("without a relay: %v, %v", list, err)
		}
		r, err := Install(t.Context(), cfg, opt)
		if err != nil {
			t.Fatal(twoLines(err))
		}
		if note := r.Items[len(r.Items)-1].Note; !strings.Contains(note, `from dropped cursor "walpost.poll"`) || !strings.Contains(note, `from dropped slot "dropped"`) {
			t.Errorf("init says: %q", note)
		}
		var taken int
		if err := conn.QueryRow(t.Context(), "select count(*) from walpost.quarantine where slot = 'next.poll' and commit_lsn = '0/0'").Scan(&taken); err != nil || taken != 2 {
			t.Errorf("%d events are in quarantine of the cursor, %v", taken, err)
		}
	})
}
