// Package rowchange has the operations on a decoder.Change that the relay and the commands share. It builds
// a change from a table's row, refuses one that is too large, and encodes one for the quarantine.
// It does no I/O.
package rowchange
