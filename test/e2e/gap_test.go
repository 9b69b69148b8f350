package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9ServerRestoredUnderTheRelay: the disk of the server is set back while the
// relay runs, and the WAL grows past the relay's position before it can connect again.
func TestI9ServerRestoredUnderTheRelay(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		direct, server := privateOutbox(t, pgserver.Options{Major: major})
		direct.createTopic("order")
		o, line := direct.viaProxy()
		r := o.start("--poll-interval", "1s")
		direct.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		snapshot, err := server.Snapshot(t.Context())
		must.OK(t, err)
		direct.insertMany("order", 11, 10, 3)
		r.awaitPublished(20)
		direct.awaitConfirmed()
		published := query[string](direct, `select pg_current_wal_insert_lsn()::text`)
		line.Refuse()
		must.OK(t, server.Restore(t.Context(), snapshot, pgserver.Restoration{}))
		direct.reconnect()
		direct.insertMany("order", 101, 10, 3)
		direct.exec(`create table noise as select generate_series(1, 100000)`)
		if grown := query[bool](direct, `select pg_current_wal_insert_lsn() > $1::pg_lsn`, published); !grown {
			t.Fatal("the WAL is too short for this test")
		}
		must.OK(t, line.Accept())
		direct.insertMany("order", 111, 10, 3)
		r.awaitPublished(40)
		direct.awaitConfirmed()
		if ids := direct.missing("order"); len(ids) > 0 {
			t.Errorf("%d events of the restored database are missing", len(ids))
		}
		if n := len(o.read("order")); n != 40 {
			t.Errorf("%d records, want 40: 10 from before, 10 that only Kafka has, 20 from after", n)
		}
		direct.wantKafkaOnly(r, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20)
		r.stop()
	})
}

// TestI9PublicationToggled: a publication that was changed and changed back between
// two looks, and while no relay was there.
func TestI9PublicationToggled(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, away := range []bool{false, true} {
			o := newOutbox(t, major)
			o.createTopic("order")
			r := o.start("--poll-interval", "1s")
			o.insertMany("order", 1, 10, 3)
			r.awaitPublished(10)
			r.await("a first look", func(s admin.Status) bool { return s.PublicationOK != nil && *s.PublicationOK })
			o.awaitConfirmed()
			if away {
				r.stop()
			}
			o.exec(`alter publication ` + o.slot + ` set (publish = 'delete')`)
			o.insertMany("order", 11, 5, 3)
			o.exec(`alter publication ` + o.slot + ` set (publish = 'insert')`)
			if away {
				r = o.start()
			}
			o.insertMany("order", 16, 5, 3)
			o.heals(r, "publication_changed")
			if ids := o.missing("order"); len(ids) > 0 {
				t.Errorf("%d events are missing", len(ids))
			}
			r.stop()
		}
	})
}

// TestStatusSeesAToggledPublication before the relay looks, and with an exit code.
func TestStatusSeesAToggledPublication(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.start("--poll-interval", "1m")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.must("status", "--admin-listen", r.Admin())
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	o.insertMany("order", 11, 5, 3)
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	if _, stderr, code := o.run("status", "--admin-listen", r.Admin()); code != 3 || !strings.Contains(stderr, "put back") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	r.stop()
}

// TestCrashesAreNoGap: a server that crashes, and takes its slot back, has lost
// nothing, whatever the relay does meanwhile.
func TestCrashesAreNoGap(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o, server := privateOutbox(t, pgserver.Options{Major: major})
		o.createTopic("order")
		n := 0
		for _, kill := range []bool{true, false, true} {
			r := o.start()
			r.awaitReady()
			o.insertMany("order", n+1, 10, 3)
			n += 10
			o.awaitCount("order", n)
			o.exec(`create table noise` + string(rune('a'+n/10)) + ` as select generate_series(1, 50000)`)
			o.awaitConfirmed()
			if kill {
				r.kill()
			}
			must.OK(t, server.Kill9(t.Context()))
			must.OK(t, server.StartAgain(t.Context()))
			o.reconnect()
			if !kill {
				r.awaitReady()
				r.stop()
			}
		}
		r := o.start()
		r.awaitReady()
		s, _ := r.status()
		if len(s.Gaps) > 0 {
			t.Errorf("gaps: %+v", s.Gaps)
		}
		o.noRepeats("order", n)
	})
}
