package pg

import "time"

// Epoch is where PostgreSQL's clock begins. The replication protocol counts microseconds since then.
var Epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
