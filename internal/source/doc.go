// Package source hides from the commands, status, check and the periodic jobs whether events come from a
// replication slot or from a polling cursor. Of returns the Source that the configuration names.
//
// Source consists of smaller interfaces. The file of each has its two implementations side by side. slot.go,
// cursor.go and wal.go have the functions that apply to one kind only.
//
// The stream of events is not here: see relay.Source, which package wire builds from package slot or package poll.
package source
