package main

import "slices"

// The goals at the larger size, in CPU seconds.
const (
	commandGoal = 10 // of init, check and each cleanup
	retryGoal   = 30
)

var axes = []axis{
	{name: "rows", unit: "rows", usual: 100_000, jobs: (*growthSite).rowJobs},
	{name: "partitions", unit: "partitions", usual: 100, jobs: (*growthSite).partitionJobs},
	{name: "tenants", unit: "tenant tables", usual: 100, jobs: (*growthSite).tenantJobs},
	{name: "topics", unit: "topics", usual: 100, jobs: (*growthSite).topicJobs},
	{name: "quarantine", unit: "quarantined events", usual: 10_000, jobs: (*growthSite).quarantineJobs},
	{name: "parked", unit: "parked events", usual: 10_000, jobs: (*growthSite).parkedJobs},
}

// commonJobs install walpost on the outbox that create makes, publish a backlog, and look at the result.
func (s *growthSite) commonJobs(create step) []growthJob {
	return []growthJob{
		{name: "init", goal: commandGoal, needed: true, prepare: create, run: s.initialize},
		{name: "first start, with the backlog", needed: true, prepare: inOrder(s.grantDelete, s.writeBacklog), run: s.publishAll()},
		{name: "restart", run: s.publishAll()},
		{name: "status", prepare: s.publishAll(), run: s.command("status")},
		{name: "check", goal: commandGoal, run: s.command("check")},
		{name: "verify", run: s.command("verify", "--settle", "0s")},
		{name: "locate --aggregate", run: s.command("locate", "--aggregate", erasedAggregate)},
		{name: "replay --aggregate", run: s.command("replay", "--aggregate", erasedAggregate)},
		{name: "recover --offline", prepare: inOrder(s.dropSlot, s.writeOne), run: s.command("recover", "--offline")},
	}
}

// cleanupJobs delete the expired rows in each way that leaves the tables in place.
func (s *growthSite) cleanupJobs(erasure ...string) []growthJob {
	erase := slices.Concat([]string{"cleanup", "--aggregate", erasedAggregate, "--reason", "benchmark", "--yes"}, erasure)
	return []growthJob{
		{name: "cleanup --plan, as an administrator", goal: commandGoal, run: s.asAdministrator("cleanup", "--plan", keepFlag)},
		{name: "cleanup --aggregate, as an administrator", goal: commandGoal, run: s.asAdministrator(erase...)},
		{name: "cleanup, as the relay's role", goal: commandGoal, run: s.deleting(s.command("cleanup", "--yes", keepFlag))},
	}
}

// repeatedCleanupJobs need a new backlog each, which would take too long for a million rows.
func (s *growthSite) repeatedCleanupJobs() []growthJob {
	refill := inOrder(s.writeBacklog, s.publishAll(), s.stopRelay)
	return []growthJob{
		{name: "the relay's cleanup", goal: commandGoal, prepare: refill, run: s.deleting(s.launchRelay(keepFlag))},
		{name: "cleanup, as an administrator", goal: commandGoal, prepare: refill, run: s.deleting(s.asAdministrator("cleanup", "--yes", keepFlag))},
	}
}

func (s *growthSite) rowJobs() []growthJob {
	s.layOutRows(s.size, 1)
	return slices.Concat(s.commonJobs(s.createPlain(1)), s.cleanupJobs())
}

func (s *growthSite) partitionJobs() []growthJob {
	s.layOutPartitions()
	connector := growthJob{name: "a connector's first init", goal: commandGoal, prepare: s.createPartitioned, run: s.initializeConnector}
	return slices.Concat(s.commonJobs(inOrder(s.createTopics("t0"), s.createPartitioned)), s.cleanupJobs(), s.repeatedCleanupJobs(), []growthJob{connector})
}

func (s *growthSite) tenantJobs() []growthJob {
	s.layOutTenants()
	return slices.Concat(s.commonJobs(s.createTenantTables), s.cleanupJobs("--in-table", s.firstTable), s.repeatedCleanupJobs())
}

func (s *growthSite) topicJobs() []growthJob {
	s.layOutRows(s.size*rowsPerPart, s.size)
	return slices.Concat(s.commonJobs(s.createPlain(s.size)), s.cleanupJobs())
}

// quarantineJobs have one event for each key in quarantine, because topics.allow lacks their topic.
func (s *growthSite) quarantineJobs() []growthJob {
	s.layOutRows(s.size, 1)
	s.aggregates = s.size
	s.newType = "allowed"
	// Without the first flag, the relay would stall at the tenth transaction that is refused.
	refuse := s.publishAll("--quarantine-in-a-row=0", "--topics-allow", s.name+"."+s.newType)
	install := inOrder(s.createPlain(1), s.createTopics(s.newType), s.initialize, s.grantDelete, s.writeBacklog)
	return []growthJob{
		{name: "first start, with the backlog", needed: true, prepare: install, run: inOrder(refuse, s.awaitQuarantined(s.size))},
		{name: "restart", run: refuse},
		{name: "status", prepare: refuse, run: s.withFindings("status")},
		{name: "check", goal: commandGoal, run: s.withFindings("check")},
		{name: "quarantine list", run: s.command("quarantine", "list")},
		{name: "cleanup --plan, as an administrator", goal: commandGoal, run: s.asAdministrator("cleanup", "--plan", keepFlag)},
		{name: "quarantine retry --all", goal: retryGoal, prepare: s.publishAll(), run: inOrder(s.command("quarantine", "retry", "--all"), s.awaitQuarantined(0))},
	}
}
