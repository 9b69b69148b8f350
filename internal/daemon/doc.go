// Package daemon owns the life of a relay's process: its signals, its admin listener and metrics, and the sequence of
// instances that it runs.
//
// Each step ends in an [Outcome], the pure function [Next] chooses an [Action], and one loop carries it out. Every
// instance starts exactly as after a restart of the process. Between two instances, the [Endpoint] reports what the
// process is waiting for, and a PostgreSQL session announces the same to "walpost status" on other machines.
package daemon
