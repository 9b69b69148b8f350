package sink

import (
	"context"
	"errors"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"

	"github.com/walpost/walpost/internal/kafka/client"
)

// coordinator sends the requests for producer ids and epochs. It has no state of its own.
type coordinator struct{ client *client.Client }

// stillOurs checks that the coordinator has this epoch for the transactional id. It ends a transaction that does
// not exist, which changes nothing.
func (c coordinator) stillOurs(ctx context.Context, id string, own producer) error {
	ctx, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed())
	defer cancel()
	response, err := c.client.API.EndTxn(ctx, &kafka.EndTxnRequest{
		TransactionalID: id, ProducerID: int(own.id), ProducerEpoch: int(own.epoch), Committed: true,
	})
	if err == nil {
		err = response.Error
	}
	if errors.Is(err, kafka.InvalidTransactionState) || errors.Is(err, kafka.InvalidProducerIDMapping) { // none is open; the id has expired
		return nil
	}
	return err
}

// epochsBack is how many older epochs wentBack tries. A start takes one, and a running relay one each hour.
const epochsBack = 200

// wentBack tells why the coordinator refuses our epoch. Another relay would have raised it, so an older epoch that
// is accepted shows that the coordinator has lost the newer ones. This changes nothing, see stillOurs.
func (c coordinator) wentBack(ctx context.Context, id string, own producer) bool {
	for older := own; older.epoch > max(own.epoch-epochsBack, 0); {
		older.epoch--
		if err := c.stillOurs(ctx, id, older); err == nil || client.Classify(err).Class != client.Fenced {
			return err == nil
		}
	}
	return false
}

// transactionTimeoutMs is required with a transactional id. The sink never begins a transaction, so it is short
// enough for any transaction.max.timeout.ms.
const transactionTimeoutMs = 1000

// askProducer sends one request for a producer.
func (c coordinator) askProducer(ctx context.Context, id string, own producer) (producer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed())
	defer cancel()
	request := &kafka.InitProducerIDRequest{ProducerID: int(own.id), ProducerEpoch: int(own.epoch)}
	if id != "" {
		request.TransactionalID = id
		request.TransactionTimeoutMs = transactionTimeoutMs
	}
	response, err := c.client.API.InitProducerID(ctx, request)
	if err == nil {
		err = response.Error
	}
	if err != nil {
		if v := client.Classify(err); (v.Reason == client.ReasonConnection || v.Reason == client.ClassifyCode(kafka.UnsupportedVersion).Reason) && c.lacksProducers(ctx) {
			err = client.ErrNoProducers
		}
		return producer{}, err
	}
	if response.Producer.ProducerID < 0 {
		// A young broker: batches with id -1 would be accepted without any
		// protection against repeats.
		return producer{}, kafka.GroupLoadInProgress
	}
	return producer{true, int64(response.Producer.ProducerID), int16(response.Producer.ProducerEpoch)}, nil
}

// lacksProducers says whether the cluster knows no producer ids. Then it closes the connection on which it is asked
// for one, as a broker does that stops.
func (c coordinator) lacksProducers(ctx context.Context) bool {
	apis, err := c.client.APIs(ctx)
	return err == nil && !apis.Has(protocol.InitProducerId)
}

// everExisted reports whether the cluster ever had a transaction coordinator. In doubt it says yes.
func (c coordinator) everExisted(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed())
	defer cancel()
	cluster, err := c.client.Metadata(ctx, []string{client.TransactionTopic})
	return err != nil || len(cluster.Topics) == 0 || kafka.Error(cluster.Topics[0].ErrorCode) != kafka.UnknownTopicOrPartition
}
