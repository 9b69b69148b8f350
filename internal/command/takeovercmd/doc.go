// Package takeovercmd implements "walpost debezium takeover" and a connector's slot.drop.on.stop. Package takeover
// inspects Debezium's state and waits for its slot.
package takeovercmd
