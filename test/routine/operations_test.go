package routine

// operation is a piece of routine work. See sql for the placeholders in statements.
type operation struct {
	name   string
	before step // prepares the operation beside a live relay, which then publishes and checks everything; may be nil
	do     step

	major             int  // the only version of PostgreSQL; 0 for usualMajors
	needsPartitions   bool // it runs only on a partitioned outbox
	needsRelay        bool // it runs only beside a live relay
	interruptsWriters bool // the application's statements may fail meanwhile

	// The exceptions below are asserted, and docs/reference/database.md must name each.
	asks    string // the reason why walpost cannot tell the operation from a loss, and must report a gap
	repeats string // a condition for the rows that walpost cannot tell from new events, and publishes a second time
}

// Each operation on partitions has days of its own. Rows expire after 30 days, and the days -20 and -19 hold the history
// whose records have expired. The test may drop rows that are older than keptAge.
var operations = []operation{
	{name: "add_column", do: sql(`alter table outbox_events add column note text default 'none'`)},
	{name: "add_column_with_rewrite", do: sql(`alter table outbox_events add column sample float8 default random()`)},
	{
		// The application does not know the column, so a trigger fills it.
		name: "add_required_column",
		do: sql(`create function fill() returns trigger language plpgsql as 'begin new.correlation_id = gen_random_uuid(); return new; end'`,
			`alter table outbox_events add column correlation_id uuid not null default gen_random_uuid();
			create trigger fill before insert on outbox_events for each row execute function fill()`,
			`alter table outbox_events alter column correlation_id drop default`),
	},
	{
		name:   "rename_column",
		before: sql(`alter table outbox_events add column origin text`),
		do:     sql(`alter table outbox_events rename column origin to source`),
	},
	{
		name:   "drop_column",
		before: sql(`alter table outbox_events add column obsolete text`),
		do:     sql(`alter table outbox_events drop column obsolete`),
	},
	{name: "payload_to_json", do: sql(payloadToJSON)},
	{name: "payload_to_jsonb", before: sql(payloadToJSON), do: sql(`alter table outbox_events alter column payload type jsonb`)},

	{name: "create_index_concurrently", do: sql(`create index concurrently on {{heap}} (created_at)`)},
	{name: "reindex", do: sql(`reindex table outbox_events`)},
	{name: "reindex_concurrently", do: sql(`reindex table concurrently outbox_events`)},
	{name: "vacuum_full", do: sql(`vacuum full outbox_events`)},
	{name: "cluster", do: sql(`cluster {{heap}} using {{heap}}_pkey`)},
	{name: "pg_repack", major: 15, before: loadRepack, do: repack},

	{
		name: "create_partition", needsPartitions: true,
		do: sql(`create table {{partition 2}} partition of outbox_events {{bounds 2}}`, `select emit({{day 2}})`,
			`create table {{partition -40}} partition of outbox_events {{bounds -40}}`, `select emit({{day -40}})`),
	},
	{
		name: "create_and_attach_partition", needsPartitions: true,
		do: sql(`create table {{partition -41}} (like outbox_events including all);
			alter table outbox_events attach partition {{partition -41}} {{bounds -41}}`, `select emit({{day -41}})`),
	},
	{
		name: "attach_empty_partition", needsPartitions: true,
		before: sql(`create table {{partition -42}} (like outbox_events including all)`),
		do:     sql(`alter table outbox_events attach partition {{partition -42}} {{bounds -42}}`, `select emit({{day -42}})`),
	},
	{
		name: "detach_partition", needsPartitions: true,
		before: sql(`create table {{partition -25}} partition of outbox_events {{bounds -25}}`, `select emit({{day -25}})`),
		do:     sql(`alter table outbox_events detach partition {{partition -25}}`),
	},
	{
		name: "drop_partition", needsPartitions: true,
		before: sql(`create table {{partition -26}} partition of outbox_events {{bounds -26}}`, `select emit({{day -26}})`),
		do:     sql(`drop table {{partition -26}}`),
	},
	{
		name: "reattach_default", needsPartitions: true,
		do: sql(`alter table outbox_events detach partition outbox_events_default;
			create table {{partition 3}} partition of outbox_events {{bounds 3}};
			alter table outbox_events attach partition outbox_events_default default`, `select emit({{day 3}})`),
	},
	{
		name: "move_default_rows", needsPartitions: true,
		before: sql(`select emit({{day -5}})`),
		do:     moveAndAttach(-5),
	},
	{
		name: "move_default_rows_without_records", needsPartitions: true,
		do:   moveAndAttach(-19),
		asks: "Kafka has deleted the records, so the rows of the new partition look like an import",
	},

	{
		name: "partman_create", needsPartitions: true,
		before: loadPartman,
		do: sql(`update partman.part_config set premake = 7`, `select partman.run_maintenance()`,
			`select emit({{day 7}})`, `select 1 / count(*) from {{partition 7}}`),
	},
	{
		name: "partman_detach", needsPartitions: true,
		before: steps(loadPartman, sql(`select partman.create_partition_time('public.outbox_events', array[{{day -28}}])`, `select emit({{day -28}})`)),
		do:     sql(`select 1 / partman.drop_partition_time('public.outbox_events', '24 days', p_keep_table => true)`),
	},
	{
		name: "partman_drop", needsPartitions: true,
		before: steps(loadPartman, sql(`select partman.create_partition_time('public.outbox_events', array[{{day -27}}])`, `select emit({{day -27}})`)),
		do:     sql(`select 1 / partman.drop_partition_time('public.outbox_events', '24 days', p_keep_table => false)`),
	},
	{
		// pg_partman attaches the partition and then inserts the rows. The stream has those inserts, and not the deletes.
		name: "partman_move_default_rows", needsPartitions: true,
		before:  steps(loadPartman, sql(`select emit({{day -3}})`)),
		do:      sql(`select partman.partition_data_time('public.outbox_events', p_order => 'DESC')`),
		repeats: `created_at = {{day -3}}`,
	},

	{
		// The records would carry this column as a header; walpost's own table has an ordinary one.
		// The operation comes after those that copy whole rows, which it would break.
		name: "add_generated_column",
		do: sql(`alter table outbox_events add column if not exists tenant_id text
			generated always as (extract(year from created_at at time zone 'UTC')::integer::text) stored`,
			`create index on outbox_events (tenant_id)`),
	},

	{name: "table_owner", do: sql(`create role migrator`, `alter table outbox_events owner to migrator`, `alter table {{heap}} owner to migrator`)},
	{name: "publication_owner", do: sql(`create role dba superuser`, `alter publication {{publication}} owner to dba`)},
	{name: "rotate_password", do: rotatePassword},
	{name: "restart_postgres", do: restartPostgres, interruptsWriters: true},
	{name: "switchover", major: 18, before: addStandby, do: switchOver, interruptsWriters: true},
	{name: "rolling_update", do: replaceRelay, needsRelay: true},
	{name: "restart_broker", do: restartBroker}, // last, because it waits for all combinations
}

// payloadToJSON also drops the check of walpost's table, which needs jsonb.
const payloadToJSON = `alter table outbox_events drop constraint if exists outbox_events_payload_check, alter column payload type json`
