package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// newMarkedOutbox has a table with marks, and a topic that refuses events above 20 kB.
func newMarkedOutbox(t *testing.T) *outbox {
	t.Helper()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.polled = true
	o.exec(`create table outbox_events (id bigserial primary key, event_id uuid not null unique, aggregate_type text not null, aggregate_id text not null,
		event_type text not null, payload jsonb not null, occurred_at timestamptz not null, published_at timestamptz)`)
	o.exec(`create index on outbox_events (id) where published_at is null`)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 2, Config: map[string]string{"max.message.bytes": "20000"}})
	return o
}

// inShares is a command line for so many shares.
func inShares(n int, args ...string) []string {
	return append(args, "--mark-column=published_at", fmt.Sprint("--shares=", n))
}

// insertRefused writes an event of an aggregate that the topic refuses.
func (o *outbox) insertRefused(aggregate string) {
	o.t.Helper()
	o.order(o.db, aggregate, `{"n": 0, "pad": "`+strings.Repeat("x", 30_000)+`"}`)
}

// awaitOwners waits until so many instances have all leases.
func (o *outbox) awaitOwners(n int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d instances with all leases", n), func() bool {
		return query[bool](o, `select bool_and(lease_until > now()) and count(distinct owner) = $1 from walpost.poll_cursor`, n)
	})
}

func (o *outbox) awaitMarks() {
	o.t.Helper()
	testkit.Await(o.t, "all marks", func() bool {
		return query[bool](o, "select not exists (select from outbox_events where published_at is null)")
	})
}

// TestShares: three instances publish at once. Kafka refuses events of all shares. Then one instance is killed, and one is frozen
// until the third has their shares. Nothing is lost, nothing comes twice, and each aggregate keeps its order.
func TestShares(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	const shares, aggregates, refused = 4, 61, 12
	o := newMarkedOutbox(t)
	o.must(inShares(shares, "init")...)
	load := o.startLoad("order", 1, 3, aggregates)
	var all []*relay
	for n := 1; n <= 3; n++ { // the others give each new one a part
		all = append(all, o.start(inShares(shares)...))
		o.awaitOwners(n)
	}
	for _, r := range all {
		before := r.metric("walpost_events_published_total")
		r.await("more events", func(s admin.Status) bool { return s.Ready && r.metric("walpost_events_published_total") > before })
	}
	var report struct {
		Healthy bool
		Shares  []struct{ Relay *struct{ State string } }
	}
	stdout, stderr, code := o.run(inShares(shares, "status", "-o", "json", "--admin-listen", all[0].Admin())...)
	must.OK(t, json.Unmarshal([]byte(stdout), &report))
	if code != 0 || !report.Healthy || len(report.Shares) != shares || report.Shares[0].Relay == nil || report.Shares[1].Relay == nil || report.Shares[1].Relay.State != "waiting_for_slot" {
		t.Errorf("status: exit %d\n%s%s", code, stdout, stderr)
	}

	for aggregate := range refused {
		o.insertRefused(fmt.Sprint(aggregate))
	}
	testkit.Await(t, "events behind refused ones, in each share", func() bool {
		return query[bool](o, `select count(*) filter (where state = 'refused') = $1 and count(distinct slot) filter (where state = 'behind') = $2 from walpost.quarantine`, refused, shares)
	})
	killed, frozen, last := all[0], all[1], all[2]
	frozen.signal(syscall.SIGSTOP)
	killed.kill()
	o.awaitOwners(1)
	last.awaitReady()
	last.await("three leases that had run out", func(admin.Status) bool { return last.metric("walpost_cursor_leases_expired_total") >= 3 })
	load.awaitMore(100)
	frozen.signal(syscall.SIGCONT)
	testkit.Await(t, "the frozen instance to end, or to get shares again", func() bool {
		return !frozen.Running() || query[bool](o, `select count(distinct owner) = 2 from walpost.poll_cursor`)
	})
	if frozen.Running() {
		frozen.End(syscall.SIGTERM)
	}
	if code := frozen.wait(); code != 0 && code != 5 {
		t.Errorf("the frozen instance has ended with %d", code)
	}
	second := o.start(inShares(shares)...)

	if _, stderr, code := o.run(inShares(shares, "status")...); code != 3 || !strings.Contains(stderr, "share 4 of 4: ") {
		t.Errorf("status with events in quarantine: exit %d\n%s", code, stderr)
	}
	if stdout, _, _ := o.run(inShares(shares, "quarantine", "list")...); strings.Count(stdout, "MESSAGE_TOO_LARGE") != refused {
		t.Errorf("the list lacks events:\n%s", stdout)
	}
	number := query[string](o, `select max(coalesce(number, id))::text from walpost.quarantine where state = 'refused' and slot like '%.4of4'`)
	o.must(inShares(shares, "quarantine", "show", number)...)
	o.must(inShares(shares, "quarantine", "discard", number, "--reason", "too large")...)
	o.must(inShares(shares, "quarantine", "discard", "--code", "MESSAGE_TOO_LARGE", "--reason", "too large")...)
	second.awaitReady()
	second.stop()
	written := load.stop()
	o.awaitMarks()
	o.awaitCount("order", written)
	last.stop()
	o.inOrder("order", written)
}

// TestSharesOfAnotherTemplate: an instance with another topic template gets no share, until all with the first one have ended. That
// also holds beside one that came later.
func TestSharesOfAnotherTemplate(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newMarkedOutbox(t)
	o.createTopic("new.order")
	o.must(inShares(2, "init")...)
	first := o.start(inShares(2)...)
	o.awaitOwners(1)
	other := o.start(inShares(2, "--topic", o.topic("new.<aggregate_type>"))...)
	other.awaitSaid("this instance takes no polling shares")
	other.await("its reason", func(s admin.Status) bool { return !s.StandbyReady && s.State == "holding" })
	later := o.start(inShares(2)...)
	o.awaitOwners(2)
	first.stop()
	o.awaitOwners(1)
	o.insertMany("order", 1, 100, 17)
	o.awaitMarks()
	o.inOrder("order", 100)
	if _, stderr, code := o.runJSON(inShares(2, "status", "--admin-listen", other.Admin())...); code != 3 || !strings.Contains(stderr, "To change the template") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	later.stop()
	o.insertMany("order", 101, 10, 17)
	o.awaitCount("new.order", 10)
}

// TestReadyBesideAKeptShare: after an outage, another instance may keep a share whose turn is here. This one publishes the rest, and is ready.
func TestReadyBesideAKeptShare(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newMarkedOutbox(t)
	o.must(inShares(2, "init")...)
	keep := func() {
		o.exec("update walpost.poll_cursor set owner = 'other', lease_until = now() + interval '10 seconds' where source like '%.2of2'")
	}
	keep()
	r := o.start(inShares(2)...)
	r.await("readiness", func(s admin.Status) bool {
		keep()
		return s.Ready && strings.Contains(r.logText(), "waiting for the lease")
	})
}

// TestShareThatIsNotPublished: status tells on any machine why the owner of a share does not publish.
func TestShareThatIsNotPublished(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newMarkedOutbox(t)
	o.must(inShares(2, "init")...)
	wrong := *o
	wrong.brokers = []string{"127.0.0.1:1"}
	wrong.start(inShares(2)...)
	host, err := os.Hostname()
	must.OK(t, err)
	testkit.Await(t, "status to name the host and the cause", func() bool {
		if !query[bool](o, "select exists (select from walpost.poll_worker where troubles <> '{}')") {
			return false
		}
		_, stderr, code := o.run(inShares(2, "status")...)
		return code == 3 && strings.Contains(stderr, " on "+host+" has the lease but is not ready: ") && strings.Contains(stderr, "127.0.0.1:1")
	})
}

// TestAnotherNumberOfShares: the number does not change beside the old cursors, nor while events are in quarantine, or a gap is open.
func TestAnotherNumberOfShares(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newMarkedOutbox(t)
	refuses := func(shares int, why string) (stderr string) {
		t.Helper()
		_, stderr, code := o.run(inShares(shares, "init")...)
		if code != 4 || !strings.Contains(stderr, why) {
			t.Fatalf("init with %d shares: exit %d\n%s", shares, code, stderr)
		}
		return stderr
	}
	o.must(inShares(2, "init")...)
	o.insertRefused("1")
	o.insertMany("order", 1, 100, 7)
	r := o.start(inShares(2)...)
	o.awaitMarks()
	r.stop()
	if _, stderr, _ := o.run(inShares(1, "quarantine", "list")...); !strings.Contains(stderr, "pass --shares 2") {
		t.Errorf("a list of the wrong cursor does not warn:\n%s", stderr)
	}
	refuses(1, "was created with --shares 2")
	remove := regexp.MustCompile(`delete from [^;]+`).FindString(refuses(3, "was created with --shares 2"))
	o.exec(remove)
	refuses(3, "has events in quarantine")
	o.must(inShares(2, "init")...)
	o.must(inShares(2, "quarantine", "discard", "--code", "MESSAGE_TOO_LARGE", "--reason", "too large", "--offline")...)

	o.exec("insert into walpost.gap (slot, from_lsn, reason, description) select source, '0/1', 'kafka_lost', 'a test' from walpost.poll_cursor")
	o.exec(remove)
	refuses(3, "an open gap")
	o.must(inShares(2, "init")...)
	o.must(inShares(2, "recover", "--give-up", "a test")...)
	o.exec(remove)

	o.insertMany("order", 101, 100, 7)
	o.must(inShares(3, "init")...)
	o.must(inShares(3, "maintenance", "start", "--reason", "a test")...)
	o.must(inShares(3, "status")...) // no relay runs, as announced
	r = o.start(inShares(3)...)
	o.awaitMarks()
	r.stop()
	o.inOrder("order", 200)
}

// TestSharesRole: an administrator runs the SQL of "init --print", and gives the relay's role what it says, but two of the grants
// late. The relay publishes all shares meanwhile, and its log tells of both.
func TestSharesRole(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newMarkedOutbox(t)
	role := testkit.Unique("relay")
	o.exec("create role " + role + " login")
	t.Cleanup(func() { execAfter(t, o.dsn, "drop owned by "+role+"; drop role "+role) })
	o.exec(o.must(inShares(2, "init", "--print", "--grant-relay", role)...))
	o.exec("revoke all on walpost.poll_worker from " + role + "; revoke update on outbox_events from " + role)
	u, err := url.Parse(o.dsn)
	must.OK(t, err)
	u.User = url.User(role)
	limited := *o
	limited.dsn = u.String()
	o.insertMany("order", 1, 100, 17)
	first := limited.start(inShares(2)...)
	o.awaitCount("order", 100)
	first.awaitSaid("on walpost.poll_worker to ")
	first.awaitSaid("cannot mark published rows")
	o.must(inShares(2, "init", "--grant-relay", role)...)
	o.awaitMarks()
	limited.start(inShares(2)...)
	o.awaitOwners(2)
	o.inOrder("order", 100)
}
