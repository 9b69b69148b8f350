// Package command has what the operator commands share. Each family of commands has its flags, work and report
// in a package below this one, such as recovercmd, whose function New returns the command.
//
// A command takes the App, loads its configuration, and calls App.Run, or App.RunShares if it works on each share of
// a cursor. Run hands it a Session with open connections and the source, and afterwards closes the connections and
// sets the exit code. A command that changes something goes through Session.Operate, which writes the operator log.
//
//	session.go    connections        store.go     missing tables of walpost
//	exit.go       exit codes         shares.go    shares of a cursor
//	operation.go  the operator log   checks.go    a configuration that does not fit the database
//	kafka.go      Kafka clients      relay.go     the running relay, or one in this process
//	tables.go     the outbox tables  connector.go a Debezium connector's configuration
//	flags.go      shared flags       repeat_flags.go  flags in printed commands
//	connector_file.go  a connector's file as a command's argument
package command
