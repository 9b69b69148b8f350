// Package takeovercmd implements "walpost debezium takeover". Package takeover inspects Debezium's state and waits for
// its slot.
package takeovercmd
