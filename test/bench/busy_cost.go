package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

var (
	colAllWAL      = col("wal_mb", "all WAL MB", 2)
	colOutboxShare = col("outbox_percent_of_wal", "outbox %", 1)
	colSenderCPU   = col("walsender_cpu_percent", "walsender CPU", 1)
	colBackendCPU  = col("backend_cpu_percent", "queries' CPU", 1)
	colSpill       = col("spill_mb", "spilled MB", 0)
	colStatements  = col("statements_per_s", "statements/s", 1)
	colOwnWAL      = col("own_wal_bytes_per_s", "own WAL B/s", 0)
)

// usage is a reading of the server's counters. The WAL of statements excludes commit records.
type usage struct {
	at                        time.Time
	statements, spill         float64
	allWAL, ownWAL, outboxWAL float64
	sender                    int
	cpu                       map[int]float64 // seconds, by the pid of each of the relay's connections
}

const usageSQL = `
select coalesce(sum(calls) filter (where pg_get_userbyid(userid) = $1), 0),
       coalesce(sum(wal_bytes) filter (where pg_get_userbyid(userid) = $1), 0),
       coalesce(sum(wal_bytes) filter (where query like 'insert into outbox_events%'), 0),
       pg_current_wal_insert_lsn() - '0/0',
       (select spill_bytes from pg_stat_replication_slots where slot_name = $2),
       (select coalesce(active_pid, 0) from pg_replication_slots where slot_name = $2),
       array(select pid from pg_stat_activity where usename = $1)
  from pg_stat_statements`

func (b *busyBench) readUsage(ctx context.Context, slotName string) (usage, error) {
	u := usage{at: time.Now(), cpu: map[int]float64{}}
	var pids []int
	err := b.sql.QueryRow(ctx, usageSQL, relayRole, slotName).Scan(&u.statements, &u.ownWAL, &u.outboxWAL, &u.allWAL, &u.spill, &u.sender, &pids)
	for _, pid := range pids {
		if seconds, err := cpuOf(pid); err == nil { // otherwise the connection has just closed
			u.cpu[pid] = seconds
		}
	}
	return u, err
}

// measureCost records what the relay costs the server while during runs.
func (b *busyBench) measureCost(ctx context.Context, name string, live *liveRelay, during func() error) error {
	before, err := b.readUsage(ctx, live.name)
	if err != nil {
		return err
	}
	if err := errors.Join(during(), live.ended()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	after, err := b.readUsage(ctx, live.name)
	if err != nil {
		return err
	}
	if after.sender != before.sender {
		return fmt.Errorf("%s: the relay lost its replication connection", name)
	}
	seconds, wal := after.at.Sub(before.at).Seconds(), after.allWAL-before.allWAL
	v := values{
		colSeconds: seconds, colAllWAL: wal / 1e6, colSpill: (after.spill - before.spill) / 1e6,
		colOutboxShare: (after.outboxWAL - before.outboxWAL) / max(wal, 1) * 100,
		colStatements:  (after.statements - before.statements) / seconds,
		colOwnWAL:      (after.ownWAL - before.ownWAL) / seconds,
	}
	for pid, cpu := range after.cpu {
		c := colBackendCPU
		if pid == after.sender {
			c = colSenderCPU
		}
		v[c] += (cpu - before.cpu[pid]) / seconds * 100
	}
	err = v.addMemory(live.PID())
	b.costs.add(name, byKafka, v)
	b.say("%s: %.1f s, %.1f MB of WAL", name, seconds, wal/1e6)
	return err
}
