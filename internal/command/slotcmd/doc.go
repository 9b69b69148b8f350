// Package slotcmd implements the commands that move or drop the replication slot: "walpost slot", "walpost drain" and
// "walpost guard". Before the slot passes unpublished events, they are recorded as a gap or given up with a reason (I9).
package slotcmd
