package e2e

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// passUnsendable follows the hint of a relay that holds at a row which PostgreSQL cannot send.
func (o *outbox) passUnsendable(r *relay, says string) *relay {
	o.t.Helper()
	s := r.awaitReason("unsendable_row")
	command := regexp.MustCompile(`walpost (slot advance [^"]*)"`).FindStringSubmatch(value(s.Hint))
	if command == nil || !strings.Contains(value(s.Detail), says) {
		o.t.Fatalf("detail %q, hint %q", value(s.Detail), value(s.Hint))
	}
	r.signal(syscall.SIGTERM)
	r.wait()
	o.must(strings.Fields(command[1])...)
	r = o.start()
	switch {
	case o.source == "message":
		o.must("recover", "--give-up", "it was no event")
	case says == "0x81": // the row itself cannot be read from the table either
		o.says(3, "1 event went into quarantine", "recover")
	default:
		o.must("recover")
	}
	return r
}

// TestCharacterThatUTF8Lacks: the database has another encoding. Only the row with such a character is set aside.
func TestCharacterThatUTF8Lacks(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true})
	testkit.ExecOn(t, testkit.Connect(t, server.DSN("postgres")), `create database windows encoding 'WIN1252' lc_collate 'C' lc_ctype 'C' template template0`)
	o := newOutboxAt(t, server.DSN("windows"), testkit.Kafka(t).Addr())
	o.exec(`alter table ` + o.table + ` drop constraint walpost_utf8`) // as other tables are
	r := o.publishTen()
	o.exec(`insert into ` + o.table + ` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', 'odd', 'Created', to_jsonb(chr(129)), now())`)
	o.insertMany("order", 11, 10, 3)
	r = o.passUnsendable(r, "0x81")
	o.awaitCount("order", 20)
	r.awaitReady()
	if list := o.must("quarantine", "list"); !strings.Contains(list, "odd") {
		t.Errorf("in quarantine:\n%s", list)
	}
	r.stop()
	o.noRepeats("order", 20)
}

// TestMessageThatCannotBeSent: the way past a message with a character that UTF-8 lacks loses no event, not even
// one whose commit is right behind it.
func TestMessageThatCannotBeSent(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true})
	testkit.ExecOn(t, testkit.Connect(t, server.DSN("postgres")), `create database windows encoding 'WIN1252' lc_collate 'C' lc_ctype 'C' template template0`)
	o := bareOutbox(t, server.DSN("windows"), testkit.Kafka(t).Addr()).initAs("message")
	o.createTopic("order")
	stranger := testkit.Connect(t, o.dsn)
	o.emitMany(o.db, "order", 1, 5, 3)
	o.exec(`begin`)
	o.emitMany(o.db, "order", 6, 5, 3)
	testkit.ExecOn(t, stranger, `select pg_logical_emit_message(false, chr(129), 'x')`)
	o.exec(`commit`)
	o.emitMany(o.db, "order", 11, 5, 3)
	r := o.start()
	r.awaitReason("unsendable_row")
	r.await("no events in flight", func(s admin.Status) bool { return s.InFlight.Events == 0 })
	r = o.passUnsendable(r, "0x81")
	o.awaitCount("order", 15)
	r.awaitReady()

	testkit.ExecOn(t, stranger, `select pg_logical_emit_message(true, chr(129), 'x')`)
	o.emitMany(o.db, "order", 16, 5, 3)
	r = o.passUnsendable(r, "0x81")
	o.awaitCount("order", 20)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}

// TestRowFilterThatFailed: the server applies a filter to the rows of its time, also after it was taken away.
func TestRowFilterThatFailed(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o, _ := privateOutbox(t, pgserver.Options{Major: 18})
	r := o.publishTen()
	o.exec(`alter publication ` + o.slot + ` set table ` + o.table + ` where (payload::bool)`)
	o.insertMany("order", 11, 10, 3)
	o.exec(`alter publication ` + o.slot + ` set table ` + o.table)
	r = o.passUnsendable(r, "boolean")
	o.awaitCount("order", 20)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 20)
}
