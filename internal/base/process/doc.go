// Package process tunes the Go runtime for a relay: the garbage collector, and the number of processors in use.
package process
