// Package ops holds what the commands do in PostgreSQL and Kafka. Flags, help and printing stay in cmd/walpost.
// Commands connect with Connect, and errors get their exit codes from Exit.
package ops
