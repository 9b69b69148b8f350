package upgrade

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// backlogSQL leaves the rows that are new in version 11 of the consumer's tables: stale, postponed, retried and skipped events.
const backlogSQL = `do $$ begin
  perform park_record('billing', md5(key)::uuid, 'unknown currency', 'order', 0, 0, key::bytea, '',
    '{id,aggregate_version}', array[md5(key), '1']::bytea[], now()) from unnest(array['retried', 'skipped']) key;
  perform receive_record('billing', 'order', 0, 0, key::bytea, '',
    '{id,aggregate_version}', array[gen_random_uuid()::text, '2']::bytea[], now(), from_beginning => key <> 'stale')
    from unnest(array['retried', 'skipped', 'late', 'stale', 'stale'] || array(select generate_series(1, 200)::text)) key;
  update parked_events set next_attempt_at = now(), parked_at = now() - interval '1 day' where reason = 'gap';
  perform retry_parked('billing');
  assert not exists (select from parked_events where resolved_at is null and next_attempt_at <= now()), 'an event was not postponed';
  assert exists (select from consumer_failures where reason = 'stale'), 'no stale event was kept';
  perform retry_events('billing', md5('retried')::uuid), skip_event('billing', md5('skipped')::uuid, 'obsolete');
end $$`

// TestOldConsumerFollowsRepairs runs a program that knows only version 10 on the rows of backlogSQL.
func TestOldConsumerFollowsRepairs(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	_, err := outbox.Migrate(t.Context(), testkit.Connect(t, dsn), outbox.MigrateOptions{})
	must.OK(t, err)
	testkit.Exec(t, dsn, backlogSQL)

	output := outputOf(t, release{commit: "9ad92851"}.buildFixture(t, "backlog"), dsn)
	got := map[string][]string{}
	for line := range strings.Lines(string(output)) {
		aggregate, version, _ := strings.Cut(strings.TrimSpace(line), " ")
		got[aggregate] = append(got[aggregate], version)
	}
	want := map[string][]string{"late": {"1", "2"}, "retried": {"1", "2"}, "skipped": {"2"}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("applied versions (-want +got):\n%s", diff)
	}
}
