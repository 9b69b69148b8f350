// Package setup installs what a relay needs in PostgreSQL: the outbox table, walpost's own tables, a publication and
// a slot or else a polling cursor, and the grants.
//
// Observe reads the State of a database. Plan compares it with what is Desired, and returns steps or a refusal
// without any I/O. Apply runs the steps. Print writes the steps that were planned without a State, in which each
// statement checks for itself. Review reports the risks of a finished installation.
//
// What fits is left alone, so a run can be repeated. The publication comes first, because pgoutput looks it up as of
// the WAL that it decodes (I6). A gap is recorded next, and only then the slot is created that would hide it (I9).
package setup
