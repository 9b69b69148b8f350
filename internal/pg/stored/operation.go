package stored

// OperationFailed begins the outcome of a failed command in walpost.operator_log.
const OperationFailed = "failed: "

// AutomaticRecovery is the reason in walpost.operator_log of a recovery that a relay ran by itself.
const AutomaticRecovery = "postgres.on_lost_slot is recover"
