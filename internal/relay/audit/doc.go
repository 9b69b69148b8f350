// Package audit has the checks that run beside a relay's stream. Each is a type with its own state and a small
// interface to the store. The relay decides when a check may run, because only it knows what has been published.
//
// Unless a method says otherwise, the calls of one check must not overlap.
package audit
