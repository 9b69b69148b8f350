// Package progress stores how far a relay has published, and confirms that to its source. It keeps two invariants:
//
//   - The slot passes an event only after the checkpoint has it (I12). Positions without events may run ahead of the
//     checkpoint within its reserve, because a save is itself a commit that moves the position. The rule is suspended
//     where waiting does harm: for a polling cursor, for a relay that may be a synchronous standby, and while the
//     deduplication scan could not recognize the relay's records.
//   - A checkpoint is stored as exact only if every own record from its offsets on belongs to an event that comes again
//     (I13). A position is never held back for that: it is stored as not exact instead.
//
// The Checkpointer writes the checkpoint, and tells the Confirmer how far the source may move. Both live as long as the
// relay's instance. A Claim has the state that belongs to one claim of the checkpoint. If the checkpoint cannot be used,
// delivery goes on without it (I10).
//
// The package does not know terms or sessions. It may import checkpoint, sink, slot, and the packages continuity and health.
package progress
