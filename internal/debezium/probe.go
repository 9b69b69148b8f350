package debezium

import (
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/record/route"
)

// Probe routes an invented row of an outbox table, with routedBy in route.by.field unless that is empty. It returns
// nothing if such a row makes no record. It contacts no server, and is safe for concurrent use.
func (c *connector) Probe(rel *decoder.Relation, routedBy string) []route.Probe {
	opt := c.opt
	opt.Log = zap.NewNop()
	opt.Spec = new(*opt.Spec)
	opt.Spec.Router.Now = func() time.Time { return time.Unix(0, 0) } // a TimestampRouter must give the same topic every day
	key := opt.Spec.Key
	format := ""
	if _, err := kafkaconnect.New(key.Class, kafkaconnect.RoleKey, key.Options, kafkaconnect.Options{}); err != nil { // it would register a schema
		format = " through " + key.Class
		opt.Spec.Key = connectorconfig.ConverterSpec{Class: kafkaconnect.ClassJSON, Options: map[string]string{"schemas.enable": "false"}}
	}
	table, selected := c.adopted.Lookup(rel.Namespace, rel.Name)
	r, err := newRouter(opt, nil)
	if err != nil || !selected {
		return nil
	}
	plan, err := r.Compile(rel, describe(rel, c.adopted.columnsOf(table)))
	if err != nil {
		return nil
	}
	p := route.ProbeRow(plan, rel, nil, map[string]string{plan.Columns().AggregateType: routedBy})
	if p.Topic == "" {
		return nil
	}
	p.Key += format
	p.Partition = plan.PartitionColumn()
	return []route.Probe{p}
}
