// Package source hides from the commands, status, check and the periodic jobs whether events come from a
// replication slot or from a polling cursor. Of returns the Source that the configuration names.
//
// Each file covers one subject and has both implementations side by side. The stream of events is not here: see
// relay.Source, which package wire builds from package slot or package poll.
package source
