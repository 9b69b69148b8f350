// Package command holds what the commands do in PostgreSQL and Kafka. Flags, help and reports stay in cmd/walpost.
// A command is a method of App. It connects with Connect, and its errors get their exit codes from Exit.
package command
