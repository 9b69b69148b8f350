// Package job runs the periodic work beside a relay, and keeps its findings.
//
// A [Job] says what to do, how often and in which roles. The [Runner] gives each job a goroutine, so that a slow job
// delays no other. It owns the timing, the backoff, the life of the job's connection, and the stop before the relay
// parks its slot.
package job
