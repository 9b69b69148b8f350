// Package setup makes what the relay needs in PostgreSQL: the outbox table with
// its append-only guard, walpost's own tables, the publication, and then the slot.
//
// It looks at everything before it changes anything, refuses what is there but
// does not fit, and leaves what fits alone: running it twice changes nothing.
// Everything but the slot is made in one transaction; the slot comes last,
// because pgoutput looks the publication up as of the WAL that it decodes (I6).
// Run never alters an existing outbox table. walpost's own tables are upgraded. A slot from which no relay has
// read, as Patroni makes it before there is a publication, is replaced.
//
// Poll does the same for a relay that polls, and needs no publication and no slot. It can add the column
// and the indexes that polling needs.
//
// SQL gives the same statements as text, for an administrator with more rights.
package setup
