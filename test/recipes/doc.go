// Package recipes runs the procedures of the manual, with the commands that their pages print.
//
// The one fixture is a shop: the installation of docs/production.md, with its database and role names, on a
// PostgreSQL server of its own. The relay's role owns nothing. An application with a restricted role keeps changing
// the table orders, which require-event guards. An outboxkafka consumer applies the events on another server.
//
//	tier.Long(t, tier.Recipes)
//	t.Parallel()
//	s := newShop(t, options{})
//	page := manual.Read(t, "retention.md", "Legal holds")
//	s.sh(ownerRole, page.Block("hold add"))
//	s.finish(outcome{})
//
// Test files are named after their page. The fixture is in these files:
//
//	shop_test.go         the installation and its options
//	shell_test.go        running a page's commands and SQL as a role
//	relay_test.go        starting and stopping the relay
//	application_test.go  the writers
//	consumer_test.go     the consumer
//	old_relay_test.go    an application's own outbox and hand-written relay
//	incidents_test.go    faults and variations that several pages need
//	outcome_test.go      status, and the final check
package recipes
