package kafkawire

import (
	"io"

	"github.com/segmentio/kafka-go/protocol"
)

// GroupRequest sends one of kafka-go's consumer group requests in a fixed version, because the library
// encodes the newest versions differently from what brokers expect.
type GroupRequest struct {
	protocol.Message
	GroupID  string
	Version  int16
	ClientID string
}

// Group implements protocol.GroupMessage: the library finds the coordinator.
func (r *GroupRequest) Group() string { return r.GroupID }

// Required implements protocol.RawExchanger.
func (*GroupRequest) Required(map[protocol.ApiKey]int16) bool { return true }

// RawExchange implements protocol.RawExchanger.
func (r *GroupRequest) RawExchange(conn io.ReadWriter) (protocol.Message, error) {
	return protocol.RoundTrip(conn, r.Version, 1, r.ClientID, r.Message)
}
