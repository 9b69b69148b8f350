// Package isolation decides when the sink stops waiting for a blocked topic or partition.
//
// All partitions share one buffer, so the records of a blocked one eventually stop the others.
// Moving them to the quarantine, walpost's dead-letter store, prevents that. But if the cluster is
// down or the configuration is wrong, everything is blocked and quarantining helps nobody. So most
// rules need evidence that Kafka accepts records elsewhere.
//
// [Decide] is a pure function. The sink gathers the [Facts] under its mutex and carries out the
// [Decision].
package isolation
