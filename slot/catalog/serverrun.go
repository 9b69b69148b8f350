package catalog

import "github.com/walpost/walpost/internal/pg"

// serverRunSQL identifies a primary's time since its last start or recovery. After the crash of a backend, the postmaster
// stays, and the statistics are reset.
const serverRunSQL = `
select coalesce(case when not pg_is_in_recovery()
                     then extract(epoch from pg_postmaster_start_time())::text
                       || coalesce((select ' ' || extract(epoch from stats_reset)::text from pg_stat_archiver), '') end, '')`

// addServerRunQuery sets ServerRun in a batch, which must run with Inquire.
func (p *Published) addServerRunQuery(b *pg.Batch) {
	b.Add(serverRunSQL, nil, []any{&p.ServerRun}, nil)
}

// trustsCommands reports whether cmin is valid in the rows that were written since the previous check. The WAL does not
// record it, so it is wrong on a standby and after a crash.
func (c Coverage) trustsCommands(now *Published) bool {
	previous := c.previous()
	return now.ServerRun != "" && (previous == nil || previous.ServerRun == now.ServerRun)
}
