package sink

import "github.com/walpost/walpost/internal/testkit/fakekafka"

// Short names for what nearly every test here uses.
var (
	virtual     = fakekafka.Virtual
	runVirtual  = fakekafka.RunVirtual
	newCluster  = fakekafka.NewCluster
	dialVirtual = fakekafka.Dial
)
