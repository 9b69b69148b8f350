// Package replaycmd implements "walpost replay", which publishes events again from the outbox tables.
//
// A Source reads the rows that a Selection names, in their order, and makes of each the
// record that the relay has made: by the same Translator, so that id, key, payload and
// headers are the same bytes (I8). A Run sends them, with one header more, at a bounded
// rate, and notes how far it is: after a crash it goes on there, and repeats a little.
//
// What the relay has yet to publish is left out, and so is what is in quarantine or was
// discarded there: only the relay publishes an event for the first time. An event that an operator
// has replaced there is published in the new form.
//
// The records come from a producer of their own and have a header by which a relay knows
// that they are not its own deliveries (I11).
//
// While a transaction is open in any database, PostgreSQL cannot tell which rows written since it
// began are published, so those are left out. No snapshot is kept during a run: rows deleted,
// updated or moved before their turn are skipped and counted. A changed topic template is refused,
// but a changed column mapping cannot be detected; "walpost verify" finds such records.
package replaycmd
