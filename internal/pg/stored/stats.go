package stored

import "strings"

// StatsPeriod is counted_in. It names a period in which the server's statistics only grow, so that two counts can be
// compared. It is empty if the server does not count what some sessions delete.
//
// A crash, a promotion, a restore, pg_upgrade and pg_stat_reset start a new period, and a restart does not. The words are:
//
//   - the database's OID, because a copy of a database has no statistics;
//   - the timeline, because after a switchover and back a server has its old numbers;
//   - when the archiver's statistics were reset;
//   - when the database's were, or "never". PostgreSQL 14 sets that time only when it begins to count in the
//     database, so there a period can gain this word later.
type StatsPeriod string

// StatsPeriodSQL is the current StatsPeriod. walFile is the name of the current WAL file, which begins with the timeline.
func StatsPeriodSQL(walFile string) string {
	return `(select case when current_setting('track_counts') = 'on' and not exists (
           select from pg_db_role_setting, unnest(setconfig) c where setdatabase in (0, d.oid) and c like 'track\_counts=%' and not substr(c, 14)::boolean) then concat_ws(' ', d.oid, left(` + walFile + `, 8), extract(epoch from a.stats_reset),
         coalesce(extract(epoch from s.stats_reset)::text, case when current_setting('server_version_num')::int >= 150000 then 'never' end)) else '' end
  from pg_database d left join pg_stat_database s on s.datid = d.oid, pg_stat_archiver a where d.datname = current_database())`
}

// Continues reports whether p is the same period as an earlier one.
func (p StatsPeriod) Continues(earlier StatsPeriod) bool {
	return earlier != "" && strings.HasPrefix(string(p)+" ", string(earlier)+" ")
}

// StatsPeriodContinuesSQL is the condition of Continues.
func StatsPeriodContinuesSQL(period, earlier string) string {
	return `(` + earlier + ` <> '' and starts_with(` + period + ` || ' ', ` + earlier + ` || ' '))`
}
