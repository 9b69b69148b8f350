package stored

// OperationFailed begins the outcome of a failed command in walpost.operator_log.
const OperationFailed = "failed: "

// AutomaticRecovery is the reason in walpost.operator_log of a recovery that a relay ran by itself.
const AutomaticRecovery = "postgres.on_lost_slot is recover"

// AutomaticBackfill is the reason of a recovery in which a relay only backfilled, because the slot existed.
const AutomaticBackfill = AutomaticRecovery + ", and the slot exists"
