package main

import (
	"context"
	"slices"
)

// drainPhases are the scenarios that compare relays with the readers on one backlog.
var drainPhases = []string{phaseBacklog, phaseSingle, phaseBig}

func benchBacklog(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	return r.compareDrains(ctx, phase{phaseBacklog, r.opt.events, rowsPerTx, r.opt.runs, r.drainers()})
}

func benchSingle(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	if err := r.exec(ctx, dropChecksSQL); err != nil {
		return nil, nil, err
	}
	return r.compareDrains(ctx, phase{phaseSingle, r.opt.single, 1, r.opt.pairedRuns, r.drainers()})
}

func benchBig(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	return r.compareDrains(ctx, phase{phaseBig, r.opt.big, r.opt.big, 1, append(r.readers(), byKafka)})
}

// drainers returns the readers and the relays that are compared with them.
func (r *rig) drainers() []string {
	names := append(r.readers(), byKafka)
	if r.other != "" { // apart from byKafka, so that neither follows the deletion of the other's topic
		names = slices.Insert(names, 1, byOther)
	}
	if r.opt.cloudEvents {
		names = append(names, byCloudEvents)
	}
	if r.opt.converters {
		names = append(names, formatDrainers(r.opt.debezium)...)
	} else if r.opt.debezium {
		names = append(names, byDefault)
	}
	if r.opt.tuned || r.opt.debezium && !r.opt.converters {
		names = append(names, byTuned)
	}
	if r.opt.smallHeap {
		names = append(names, bySmallHeap)
	}
	return names
}

func (r *rig) compareDrains(ctx context.Context, p phase) ([]*Sheet, []Floor, error) {
	sheet, err := r.backlog(ctx, p)
	if err != nil {
		return []*Sheet{sheet}, nil, err
	}
	means := newMeansSheet()
	if slices.Contains(p.consumers, byOther) {
		compareBuilds(sheet, means, p.name, byKafka, byOther)
	}
	return []*Sheet{sheet, means}, drainFloors(p, sheet), nil
}

// drainFloors returns the floors of the consumers that took part in one of drainPhases.
func drainFloors(p phase, sheet *Sheet) (floors []Floor) {
	add := func(consumer string, c column, f Floor) {
		if slices.Contains(p.consumers, consumer) {
			f.Name, f.Least, f.Value = consumer+": "+c.heading, c == colOfLimit || c == colOfOther || c == colOfOwn, sheet.stat("", consumer, c)
			floors = append(floors, f)
		}
	}
	addRate := func(consumer string, ofOwn float64) {
		if p.name == phaseSingle {
			add(consumer, colOfOwn, Floor{Limit: ofOwn, Goal: 0.95})
		} else {
			add(consumer, colOfLimit, Floor{Limit: 0.55})
		}
	}
	memory := Floor{Limit: memoryFloor, Goal: memoryGoal}
	switch p.name {
	case phaseBacklog:
		add(byDiscard, colOfLimit, Floor{Limit: 0.45})
		add(byKafka, colCPU, Floor{Goal: 12, GoalOnly: true})
		add(byKafka, colMemory, memory)
	case phaseSingle:
		add(byKafka, colOfLimit, Floor{Limit: 0.65, Goal: 0.95})
		if slices.Contains(p.consumers, byOther) {
			add(byKafka, colOfOther, Floor{Limit: 0.9, Goal: 1})
		}
		add(byKafka, colMemory, memory)
	case phaseBig:
		add(byKafka, colMemory, Floor{Limit: 80})
	}
	addRate(byCloudEvents, 0.8)
	for _, f := range formats {
		rate, cpu, allocs := 0.8, 1.3, 1.0
		if f.expanded {
			rate, cpu, allocs = 0.75, 2.5, 3
		}
		addRate(f.walpost, rate)
		add(f.walpost, colCPURatio, Floor{Limit: cpu})
		add(f.walpost, colAllocs, Floor{Limit: allocs})
		add(f.walpost, colMemory, memory)
	}
	return floors
}
