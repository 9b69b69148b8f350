// Package topology watches the servers around a relay: which one to stream from, old primaries with events that the
// new one lacks, standbys without a usable slot, and clones of the database that have a relay of their own.
package topology
