package setup

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// Tables of an older release get what has come since, and keep what is in them.
func TestRunUpgradesTheCheckpoint(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		cfg := s.config(t, "app", pgserver.Superuser)
		opt := options("orders")
		opt.Checkpoint = true
		if _, err := Install(t.Context(), cfg, opt); err != nil {
			t.Fatal(twoLines(err))
		}
		s.exec(t, "app", "alter table walpost.checkpoint drop column owner, drop column epoch, drop column snapshot", "drop function walpost.sign_operation cascade",
			"delete from walpost.checkpoint",
			"insert into walpost.checkpoint values ('orders', '7000', 1, '0/100', 'k')")
		for _, state := range []Outcome{Upgraded, Unchanged} {
			r, err := Install(t.Context(), cfg, opt)
			if err != nil {
				t.Fatal(twoLines(err))
			}
			want := []string{"table public.outbox_events unchanged", "publication orders unchanged", "checkpoint walpost.checkpoint " + string(state), "slot orders unchanged"}
			if diff := cmp.Diff(want, states(r)); diff != "" {
				t.Error(diff)
			}
		}
		s.exec(t, "app", "drop function walpost.sign_operation cascade")
		for _, state := range []Outcome{Upgraded, Unchanged} {
			if r, err := Install(t.Context(), cfg, opt); err != nil || r.Items[2].State != state {
				t.Errorf("where an operator's log can be forged: %+v, %v; want %s", r, twoLines(err), state)
			}
		}
		// As logical replication leaves them on the new server.
		s.exec(t, "app", "insert into walpost.gap (id, slot, from_lsn, reason, description) overriding system value values (7, 'orders', '0/1', 'slot_moved', '')")
		for _, state := range []Outcome{Upgraded, Unchanged} {
			if r, err := Install(t.Context(), cfg, opt); err != nil || r.Items[2].State != state {
				t.Errorf("with numbers that the sequence does not know: %+v, %v; want %s", r, twoLines(err), state)
			}
		}
		s.exec(t, "app", "do $$ begin assert (select epoch = 0 and snapshot = 'unknown' and owner = '' and lsn = '0/100' from walpost.checkpoint); end $$")
	})
}

// TestRunMakesASlotAgain: another relay has published the tables since there was a slot of this name. The next relay knows its
// events by their content, because it has no complete list of producers any more.
func TestRunMakesASlotAgain(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		cfg := s.config(t, "app", pgserver.Superuser)
		opt := options("again")
		opt.Checkpoint = true
		if _, err := Install(t.Context(), cfg, opt); err != nil {
			t.Fatal(twoLines(err))
		}
		s.exec(t, "app", "select pg_drop_replication_slot('again')",
			"update walpost.checkpoint set lsn = next_lsn, kafka_cluster = 'k', producers = '{7/0}', saved_at = now() - interval '7 days'",
			`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, saved_at, tables)
			 select 'walpost.poll', system_identifier, 1, '0/8', 'k', now(), array['public.outbox_events'::regclass::oid || ' public.outbox_events'] from walpost.checkpoint`)
		if r, err := Install(t.Context(), cfg, opt); err != nil || len(r.Gaps) != 1 {
			t.Fatalf("%+v, %v", r, twoLines(err))
		}
		s.exec(t, "app", "do $$ begin assert (select producers = '{}' from walpost.checkpoint where slot = 'again'); end $$")
	})
}

// The outbox table was dropped. The new one is published from its first row on.
func TestRunAfterADrop(t *testing.T) {
	t.Parallel()
	onServers(t, nil, func(t *testing.T, s setup) {
		s.database(t, "app")
		cfg := s.config(t, "app", pgserver.Superuser)
		opt := options("orders")
		opt.Checkpoint = true
		if _, err := Install(t.Context(), cfg, opt); err != nil {
			t.Fatal(twoLines(err))
		}
		s.exec(t, "app", "drop table outbox_events")
		r, err := Install(t.Context(), cfg, opt)
		if err != nil {
			t.Fatal(twoLines(err))
		}
		want := []string{"table public.outbox_events created", "publication orders upgraded", "checkpoint walpost.checkpoint unchanged", "slot orders unchanged"}
		if diff := cmp.Diff(want, states(r)); diff != "" {
			t.Error(diff)
		}
		s.exec(t, "app", "do $$ begin assert (select count(*) = 1 from pg_publication_tables where pubname = 'orders'); end $$")
	})
}
