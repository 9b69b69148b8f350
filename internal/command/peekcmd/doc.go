// Package peekcmd implements "walpost peek", which shows the next events and what each is waiting for, without
// consuming them.
package peekcmd
