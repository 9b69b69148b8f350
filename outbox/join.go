package outbox

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

const (
	// registerSQL returns the first group that used the consumer's name.
	registerSQL = `insert into {schema}consumer_groups as g (consumer, kafka_group) values ($1, $2)
on conflict (consumer) do update set kafka_group = g.kafka_group returning kafka_group`
	// requiredColumnSQL fails if the tables are too old for any use.
	requiredColumnSQL = `select begun from {schema}parked_events limit 0`
	// optionalColumnsSQL fails if the tables lack the failure timer or the bookmarks.
	optionalColumnsSQL = `select failing, workers from {schema}consumer_starts limit 0`
	// makeFailedDueSQL leaves out the events that are never retried, and those that another instance is applying.
	makeFailedDueSQL = `update {schema}parked_events set next_attempt_at = now() where ctid = any (array(
  select ctid from {schema}parked_events where consumer = $1 and resolved_at is null and reason = 'failed'
     and next_attempt_at > now() and next_attempt_at < 'infinity' for update skip locked))`

	upgradeHint = `as the tables' owner, run outbox.Migrate or the SQL from "walpost init --print --consumer-only"`
)

// Join registers the Kafka consumer group for which the consumer works, and creates or upgrades the consumer's
// tables. It also stores the types of Handlers, and makes the failed events due, since the new process may have a fix.
// Call it before the first event; package outboxkafka does so by itself. It returns ErrNameTaken
// if the name belongs to another group, because each would treat the other's events as duplicates.
func (c *Consumer) Join(ctx context.Context, group string) error {
	if why := unfit(group, maxName); why != "" || group == "" {
		return c.opt.invalid("invalid group name: "+orEmpty(why), "pass the Kafka consumer group's name")
	}
	owner, err := c.register(ctx, group)
	if isOutdated(err) {
		if err := c.migrate(ctx); err != nil {
			return err
		}
		owner, err = c.register(ctx, group)
	}
	if err != nil {
		return err
	}
	if owner == group || c.opt.SharedName {
		return c.start(ctx, group)
	}
	return &Error{
		Text: fmt.Sprintf("the name %q belongs to the consumer group %q, not %q: each group would treat the other's events as duplicates",
			c.opt.Name, owner, group),
		HintText: fmt.Sprintf("give each group its own consumer name; if the group was renamed: delete from %s where consumer = '%s'",
			c.sql.fill("{schema}consumer_groups"), c.opt.Name),
		Kind: ErrNameTaken,
	}
}

// start prepares the tables for an instance of a registered consumer.
func (c *Consumer) start(ctx context.Context, group string) error {
	if err := c.addOptionalColumns(ctx); err != nil {
		return err
	}
	c.types.mu.Lock()
	c.types.group = group
	c.types.mu.Unlock()
	if c.opt.Handlers != nil {
		if err := c.StoreHandlers(ctx); err != nil {
			return err
		}
	}
	return c.execUntilNoConflict(ctx, "make the failed events due", makeFailedDueSQL, c.opt.Name)
}

// Since returns when the consumer's name was first registered, by the database's clock.
func (c *Consumer) Since(ctx context.Context) (time.Time, error) {
	var since time.Time
	err := c.queryRow(ctx, "query the registration time of consumer "+c.opt.Name,
		`select since from {schema}consumer_groups where consumer = $1`, []any{c.opt.Name}, &since)
	return since, err
}

func (c *Consumer) register(ctx context.Context, group string) (owner string, err error) {
	err = c.inTx(ctx, "register consumer "+c.opt.Name, func(tx transaction) error {
		if err := tx.exec(ctx, c.sql.fill(requiredColumnSQL)); err != nil {
			return err
		}
		return tx.queryRow(ctx, c.sql.fill(registerSQL), c.opt.Name, group).Scan(&owner)
	})
	return owner, err
}

// addOptionalColumns upgrades the tables if the role may. Only the crash guard for workers cannot do without.
func (c *Consumer) addOptionalColumns(ctx context.Context) error {
	const action = "check the consumer's tables"
	var migrateErr error
	err := c.exec(ctx, action, optionalColumnsSQL)
	if isOutdated(err) {
		migrateErr = c.migrate(ctx)
		err = c.exec(ctx, action, optionalColumnsSQL)
	}
	// A role needs no privilege on consumer_starts unless it uses the crash guard.
	unusable := isOutdated(err) || sqlState(err) == "42501"
	c.noBookmarks.Store(unusable)
	switch {
	case err == nil:
		return c.upgradeFunctions(ctx)
	case !unusable:
		return err
	case c.guardsWorkers():
		return &Error{Text: "workers need version 10 of the consumer's tables", HintText: upgradeHint, Err: cmp.Or(migrateErr, err)}
	case isOutdated(err):
		c.opt.Log.WarnContext(ctx, "the consumer's tables are outdated, so records that expire during a long stop may go unreported",
			"consumer", c.opt.Name, "err", cmp.Or(migrateErr, err), "hint", upgradeHint)
	}
	return nil
}

// upgradeFunctions installs the current functions and indexes if the role may. The consumer also works without them,
// and warns only if the indexes of version 11 are missing.
func (c *Consumer) upgradeFunctions(ctx context.Context) error {
	const action = "check the consumer's tables"
	var upgraded bool
	err := c.queryRow(ctx, action, `select to_regproc($1) is not null`, []any{c.sql.fill(versionMark(consumerVersion))}, &upgraded)
	if err != nil || upgraded {
		return err
	}
	migrateErr := c.migrate(ctx)
	err = c.queryRow(ctx, action, tableThere, []any{c.sql.fill("{schema}consumer_failures")}, &upgraded)
	if err == nil && !upgraded {
		c.opt.Log.WarnContext(ctx, "the consumer's tables are outdated, so many parked events slow it down",
			"consumer", c.opt.Name, "err", migrateErr, "hint", upgradeHint)
	}
	return err
}

func (c *Consumer) migrate(ctx context.Context) error {
	_, err := migrateDatabase(ctx, c.db, MigrateOptions{SchemaOptions: SchemaOptions{Parts: Consumption, Schema: c.opt.Schema}})
	return err
}

// isOutdated reports whether the error means that the tables are missing or outdated.
func isOutdated(err error) bool {
	switch sqlState(err) {
	case "42P01", "3F000", "42703": // undefined_table, invalid_schema_name, undefined_column
		return true
	}
	return false
}
