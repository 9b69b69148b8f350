package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

const (
	// growthFactor is how many times larger the second size of an axis is.
	growthFactor = 10
	// maxCostFactor is how many times more CPU time a job may take there, unless it takes less than negligibleSeconds.
	maxCostFactor     = 15
	negligibleSeconds = 1
)

var (
	colUsualCPU         = col("usual_cpu_s", "CPU s, usual size", 2)
	colTenfoldCPU       = col("tenfold_cpu_s", "CPU s, ten times", 2)
	colCostFactor       = col("cost_factor", "ratio", 1)
	colTenfoldServerCPU = col("tenfold_server_cpu_s", "… in PostgreSQL", 2)
)

// axis is a size that varies, with the jobs that depend on it.
type axis struct {
	name  string // for -only
	unit  string
	usual int
	jobs  func(*growthSite) []growthJob
}

func (a axis) String() string { return number(float64(a.usual), 0) + " " + a.unit }

func growthParts() (names []string) {
	for _, a := range axes {
		names = append(names, a.name)
	}
	return names
}

// growthJob is measured work. The jobs of an axis run in order, in one database.
type growthJob struct {
	name    string
	goal    float64 // CPU seconds at the larger size; zero: there is none
	needed  bool    // later jobs build on it, so it runs even if -jobs does not select it
	prepare step    // not measured; may be nil
	run     step
}

// jobCost is the measurement of a job at one size.
type jobCost struct {
	growthJob
	cpuTime
}

// benchGrowth measures each selected axis, also after one has failed.
func benchGrowth(ctx context.Context, r *rig) (sheets []*Sheet, floors []Floor, err error) {
	if err := r.exec(ctx, "create role "+sizeRole+" login replication"); err != nil {
		return nil, nil, err
	}
	sheet := newSheet("CPU time of walpost and its PostgreSQL backends", colUsualCPU, colTenfoldCPU, colTenfoldServerCPU, colCostFactor)
	for _, a := range axes {
		if !r.opt.wants(a.name) {
			continue
		}
		usual, failed := r.measureAxis(ctx, a, a.usual)
		var tenfold []jobCost
		if failed == nil {
			tenfold, failed = r.measureAxis(ctx, a, a.usual*growthFactor)
		}
		if failed != nil {
			r.say("%v", failed)
		}
		err = errors.Join(err, failed)
		for i, large := range tenfold {
			factor := large.total() / max(usual[i].total(), 1.0/userHZ)
			sheet.add(a.String(), large.name, values{colUsualCPU: usual[i].total(), colTenfoldCPU: large.total(), colTenfoldServerCPU: large.server, colCostFactor: factor})
			floors = append(floors, growthFloors(a.unit+", "+large.name, factor, large)...)
		}
	}
	if err == nil && len(sheet.Rows) == 0 {
		err = errors.New("-jobs selects no job")
	}
	return []*Sheet{sheet}, floors, err
}

// growthFloors judges a job by its cost at the larger size, and by the factor over that at the usual size.
func growthFloors(name string, factor float64, large jobCost) (floors []Floor) {
	if large.total() >= negligibleSeconds {
		floors = append(floors, Floor{Name: name, Limit: maxCostFactor, Unit: " times", Value: once(factor)})
	}
	if large.goal > 0 {
		floors = append(floors, Floor{Name: name, Goal: large.goal, GoalOnly: true, Unit: " s", Value: once(large.total())})
	}
	return floors
}

// measureAxis runs the selected jobs of an axis at one size. After a failure, it returns the costs so far.
func (r *rig) measureAxis(ctx context.Context, a axis, size int) (costs []jobCost, err error) {
	name := fmt.Sprintf("growth_%s_%d", a.name, size)
	site := &growthSite{largeOutbox: &largeOutbox{rig: r, name: name, db: name}, size: size}
	jobs := a.jobs(site)
	isSelected := func(j growthJob) bool { return r.opt.jobs == nil || r.opt.jobs.MatchString(j.name) }
	if !slices.ContainsFunc(jobs, isSelected) {
		return nil, nil
	}
	leave, err := r.enterDatabase(ctx, name)
	if err != nil {
		return nil, err
	}
	defer func() {
		site.closeRelay()
		err = errors.Join(err, leave())
	}()
	meter := newCPUMeter(r.pg.PID())
	for _, j := range jobs {
		if !j.needed && !isSelected(j) {
			continue
		}
		label := fmt.Sprintf("%s %s, %s", number(float64(size), 0), a.unit, j.name)
		cost, err := site.measure(ctx, j, meter)
		if err != nil {
			return costs, fmt.Errorf("%s: %w", label, err)
		}
		r.say("%s: %.2f s in walpost, %.2f s in PostgreSQL", label, cost.walpost, cost.server)
		if isSelected(j) {
			costs = append(costs, jobCost{j, cost})
		}
	}
	return costs, nil
}

// enterDatabase points the rig's connection at a new database. leave drops that database with its slot.
func (r *rig) enterDatabase(ctx context.Context, name string) (leave func() error, err error) {
	if err := r.exec(ctx, "create database "+name); err != nil {
		return nil, err
	}
	conn, err := pgx.Connect(ctx, r.pg.SocketDSN(name))
	if err != nil {
		return nil, err
	}
	home := r.sql
	r.sql = conn
	return func() error {
		closed := r.disconnect()
		r.sql = home
		endSessions := "select pg_terminate_backend(pid) from pg_stat_activity where datname = '" + name + "'"
		return errors.Join(closed, r.exec(ctx, endSessions), r.dropSlots(ctx, name), r.exec(ctx, "drop database "+name+" with (force)"))
	}, nil
}

// measure runs a job, and stops the relay if it has started one.
func (s *growthSite) measure(ctx context.Context, j growthJob, meter *cpuMeter) (cpuTime, error) {
	if j.prepare != nil {
		if err := j.prepare(ctx); err != nil {
			return cpuTime{}, err
		}
	}
	cost, err := meter.measure(ctx, j.run)
	if err != nil {
		return cost, err
	}
	return cost, s.stopRelay(ctx)
}
