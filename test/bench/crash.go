package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/topic"
)

var (
	colCPUOfOff = rangedCol("cpu_against_off", "CPU × off")
	colP99OfOff = rangedCol("p99_against_off", "p99 × off")
	colTail     = col("tail_records", "records after the checkpoint", 0)
)

const (
	crashRounds     = 6
	crashSteady     = 10 * time.Second // of each round
	crashBacklog    = 200_000          // rows of each round
	crashStarts     = 3                // of each kind
	crashTail       = 100_000
	crashRows       = 200_000 // of which the relay is killed in the middle
	crashPartitions = 48
)

// sides are on and off.
var sides = [2]string{"on", "off"}

// crashRig is a rig with a cluster that knows rights, and two roles.
type crashRig struct {
	*rig
	login []string
	costs *Sheet
}

// benchCrash measures what the protection against duplicates costs, and how long a start after a crash takes.
// The side "off" has no right on the checkpoint tables, and Kafka denies its transactional id.
func benchCrash(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	costs := newSheet("protection against duplicates on and off, at the same time over the same rows", colCPU, colCPUOfOff, colP99, colP99OfOff)
	starts := newSheet(fmt.Sprintf("from the start after kill -9 to the first new event, with %d partitions", crashPartitions), colSeconds, colTail, colDuplicates)
	sheets := []*Sheet{costs, starts}
	c := &crashRig{rig: r, costs: costs}
	if err := inOrder(c.grant, c.steady, c.full)(ctx); err != nil {
		return sheets, nil, err
	}
	for n := range 2 * crashStarts {
		kind := []string{behindCheckpoint, inTransaction}[n%2]
		v, err := c.restart(ctx, kind, n)
		if err != nil {
			return sheets, nil, fmt.Errorf("start: %w", err)
		}
		starts.add("", kind, v)
	}
	return sheets, crashFloors(costs, starts), nil
}

func crashFloors(costs, starts *Sheet) []Floor {
	duplicates := starts.stat("", behindCheckpoint, colDuplicates).Max + starts.stat("", inTransaction, colDuplicates).Max
	return []Floor{
		{Name: "CPU with crash protection against without, backlog", Limit: 1.06, Goal: 1.03, Value: costs.relate(phaseBacklog, "on", "off", colCPU, colCPUOfOff)},
		{Name: "CPU with crash protection against without, steady load", Limit: 1.06, Goal: 1.03, Value: costs.relate(partSteady, "on", "off", colCPU, colCPUOfOff)},
		{Name: "latency p99 with crash protection against without", Limit: 1.25, Value: costs.relate(partSteady, "on", "off", colP99, colP99OfOff)},
		{Name: "slowest start after kill -9, small transactions", Goal: 2, GoalOnly: true, Unit: " s", Value: highest(starts.stat("", behindCheckpoint, colSeconds))},
		{Name: "duplicates after kill -9", Limit: 0, Value: once(duplicates)},
	}
}

func role(side string) string { return "bench_" + side }

// grant gives one side all rights and the other those alone that every relay
// needs.
func (c *crashRig) grant(ctx context.Context) error {
	password := filepath.Join(c.dir.Path, "password")
	if err := os.WriteFile(password, []byte(kafkaserver.Password), 0o600); err != nil {
		return err
	}
	c.login = []string{"--kafka-sasl-mechanism", "SCRAM-SHA-256", "--kafka-sasl-username", kafkaserver.User, "--kafka-sasl-password-file", password}
	for _, side := range sides {
		if err := c.exec(ctx, "create role "+role(side)+" login replication password 'bench'"); err != nil {
			return err
		}
	}
	if err := c.exec(ctx, checkpoint.Grants(role("on"))...); err != nil {
		return err
	}
	var system string
	if err := c.sql.QueryRow(ctx, "select system_identifier::text from pg_control_system()").Scan(&system); err != nil {
		return err
	}
	entry := func(kind kafka.ResourceType, prefix string, operation kafka.ACLOperationType) kafka.ACLEntry {
		return kafka.ACLEntry{
			ResourceType: kind, ResourceName: prefix, ResourcePatternType: kafka.PatternTypePrefixed,
			Principal: "User:" + kafkaserver.User, Host: "*", Operation: operation, PermissionType: kafka.ACLPermissionTypeAllow,
		}
	}
	response, err := c.offsets.client.CreateACLs(ctx, &kafka.CreateACLsRequest{ACLs: []kafka.ACLEntry{
		entry(kafka.ResourceTypeTopic, "crash.", kafka.ACLOperationTypeWrite),
		entry(kafka.ResourceTypeTopic, "crash.", kafka.ACLOperationTypeRead),
		entry(kafka.ResourceTypeTransactionalID, "walpost-"+system+"-crash_on_", kafka.ACLOperationTypeWrite),
	}})
	if err != nil {
		return err
	}
	return errors.Join(response.Errors...)
}

// prepare makes the slot and the topic of a relay.
func (c *crashRig) prepare(ctx context.Context, name string, width int) (topicName string, err error) {
	topicName = "crash." + name
	spec := topic.Spec{Name: topicName, Partitions: width, Config: map[string]string{"message.timestamp.type": "LogAppendTime"}}
	return topicName, errors.Join(c.createSlot(ctx, "crash_"+name), c.offsets.create(ctx, spec))
}

// relay starts one with the rights of a side.
func (c *crashRig) relay(ctx context.Context, side, name string) (*walpost, error) {
	return c.startWalpostAt(ctx, c.pg.DSNAs(database, role(side), "bench"), c.cluster.SASLAddr(), "crash_"+name, "crash."+name, c.login...)
}

// pair is one relay with all protection, and one without any.
type pair struct {
	names  map[string]string // of slot and topic, by side
	relays map[string]*walpost
}

func (c *crashRig) pair(ctx context.Context, round int, phase string, before func() error) (*pair, error) {
	p := &pair{names: map[string]string{}, relays: map[string]*walpost{}}
	for _, side := range sides {
		p.names[side] = fmt.Sprintf("%s_%s_%d", side, phase, round)
		if _, err := c.prepare(ctx, p.names[side], partitions); err != nil {
			return p, err
		}
	}
	if err := before(); err != nil {
		return p, err
	}
	for _, side := range turns(round, sides[:]) {
		w, err := c.relay(ctx, side, p.names[side])
		if err != nil {
			return p, err
		}
		p.relays[side] = w
	}
	return p, nil
}

func (p *pair) close() {
	for _, w := range p.relays {
		w.close()
	}
}

// check demands that each side is what it is taken for.
func (p *pair) check(ctx context.Context) error {
	for side, w := range p.relays {
		s, err := w.status(ctx)
		if err != nil {
			return err
		}
		fence, table := s.Protection.Fence == nil, s.Protection.Checkpoint == nil
		if fence != (side == "on") || table != (side == "on") {
			return fmt.Errorf("the relay with protection %s says: fence %v, checkpoint %v", side, fence, table)
		}
	}
	return nil
}

func (p *pair) cpu() (map[string]float64, error) {
	seconds := map[string]float64{}
	for side, w := range p.relays {
		var err error
		if seconds[side], err = cpuOf(w.PID()); err != nil {
			return nil, err
		}
	}
	return seconds, nil
}

// await waits until n events have arrived on both sides.
func (c *crashRig) await(ctx context.Context, p *pair, n int) error {
	for side, w := range p.relays {
		if _, err := c.offsets.await(ctx, "crash."+p.names[side], int64(n), w.child, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (c *crashRig) end(ctx context.Context, p *pair) error {
	var errs []error
	for side, w := range p.relays {
		errs = append(errs, w.stop(ctx))
		errs = append(errs, c.dropSlots(ctx, "crash_"+p.names[side]), topic.Delete(ctx, c.cluster.Addr(), "crash."+p.names[side]))
	}
	return errors.Join(errs...)
}

// steady compares the two at a fixed rate.
func (c *crashRig) steady(ctx context.Context) error {
	for round := range crashRounds {
		p, err := c.pair(ctx, round, "steady", func() error { return nil })
		defer p.close()
		if err != nil {
			return err
		}
		warm, err := c.load(ctx, "WarmUp", latencyWarmUp, latencyRate)
		if err != nil {
			return err
		}
		if err := p.check(ctx); err != nil {
			return err
		}
		before, err := p.cpu()
		if err != nil {
			return err
		}
		kind := fmt.Sprintf("Crash%d", round)
		load, err := c.load(ctx, kind, crashSteady, latencyRate)
		if err != nil {
			return err
		}
		if err := c.await(ctx, p, len(warm.inserts)+len(load.inserts)); err != nil {
			return err
		}
		after, err := p.cpu()
		if err != nil {
			return err
		}
		for _, side := range sides {
			waits, err := c.waits(ctx, "crash."+p.names[side], kind)
			if err != nil {
				return err
			}
			c.costs.add(partSteady, side, values{colCPU: (after[side] - before[side]) * 1e6 / float64(len(load.inserts)), colP99: p99Of(waits)})
		}
		c.say("crash: steady load, repetition %d: CPU %.2f s on, %.2f s off", round+1, after["on"]-before["on"], after["off"]-before["off"])
		if err := c.end(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// full compares the two over a backlog.
func (c *crashRig) full(ctx context.Context) error {
	for round := range crashRounds {
		p, err := c.pair(ctx, round, "backlog", func() error {
			_, err := c.fill(ctx, crashBacklog, rowsPerTx)
			return err
		})
		defer p.close()
		if err != nil {
			return err
		}
		if err := c.await(ctx, p, crashBacklog); err != nil {
			return err
		}
		used, err := p.cpu()
		if err != nil {
			return err
		}
		for _, side := range sides {
			c.costs.add(phaseBacklog, side, values{colCPU: used[side] * 1e6 / crashBacklog})
		}
		c.say("crash: backlog, repetition %d: CPU %.2f s on, %.2f s off", round+1, used["on"], used["off"])
		if err := errors.Join(p.check(ctx), c.end(ctx, p)); err != nil {
			return err
		}
	}
	return nil
}
