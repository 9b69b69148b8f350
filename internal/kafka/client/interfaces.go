package client

import "github.com/segmentio/kafka-go/protocol"

// kafka-go finds these interfaces by type assertion. A request that lacked one of their methods would still compile,
// but go to an arbitrary broker, or skip the check of the cluster's id.
var (
	_ = []protocol.RawExchanger{guarded{}, addressed{}, unrouted{}, borrowRequest{}, &fetchRequest{}, &groupRequest{}, &topicIDsRequest{}}
	_ = []protocol.BrokerMessage{toBroker{}, addressed{}, borrowRequest{}, &ProduceRequest{}, &fetchRequest{}, &offsetsRequest{}}
	_ = []protocol.OverrideTypeMessage{&ProduceRequest{}, &fetchRequest{}, &offsetsRequest{}}
	_ = []protocol.GroupMessage{toGroup{}, &groupRequest{}}
	_ = []protocol.Splitter{opaque{}, refreshRequest{}}

	_ protocol.TransactionalMessage = toTransaction{}
	_ protocol.PreparedMessage      = &fetchRequest{}
)
