package check

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
)

// probeRegistries checks the registries of both converters. awaitTopics blocks until the outbox has been sampled.
func probeRegistries(ctx context.Context, opt Options, awaitTopics func() registry.Topics) []RegistryFacts {
	options := kafkaconnect.Options{JavaVersion: opt.Connector.JavaVersion, Caller: &kafkaconnect.Caller{Context: ctx}}
	var key, value []RegistryFacts
	probe := func(name string, role kafkaconnect.Role, spec connectorconfig.ConverterSpec) (list []RegistryFacts) {
		converter, err := registry.New(spec.Class, role, spec.Options, options)
		if err != nil {
			return []RegistryFacts{{Converter: name, Address: "converter", Err: err}}
		}
		for _, p := range registry.Probe(converter) {
			list = append(list, RegistryFacts{Converter: name, Address: p.Address, Registers: p.Registers, Err: p.Err, Unsure: p.Unsure})
		}
		at := slices.IndexFunc(list, func(f RegistryFacts) bool { return f.Err == nil || f.Unsure })
		if at < 0 {
			return list
		}
		refused, err := registry.ProbeRules(converter, awaitTopics())
		if refused != nil {
			list[at].Rule = refused
			list[at].BeforeUpgrade = opt.BeforeUpgrade
		} else if err != nil && list[at].Err == nil {
			list[at].Err = fmt.Errorf("cannot read the subjects' rules: %w", err)
			list[at].Unsure = true
		}
		return list
	}
	var both sync.WaitGroup
	both.Go(func() { key = probe("key", kafkaconnect.RoleKey, opt.Connector.Spec.Key) })
	both.Go(func() { value = probe("value", kafkaconnect.RoleValue, opt.Connector.Spec.Value) })
	both.Wait()
	return append(key, value...)
}

// forRegistry returns the topics whose subjects are checked: the outbox's, and those of unrouted tables. A routing that
// can produce any name selects none by itself, because other applications' subjects would fail the check.
func (t *topics) forRegistry(spec *connectorconfig.Spec) registry.Topics {
	isSpecific := t.matches != nil && !t.matches("unrelated.topic-name")
	return registry.Topics{Known: t.names, Matches: func(name string) bool {
		isUnrouted := spec.Router.Predicate != nil && strings.HasPrefix(name, spec.Router.TopicPrefix+".")
		return isUnrouted || isSpecific && t.matches(name)
	}}
}
