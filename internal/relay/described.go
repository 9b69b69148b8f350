package relay

import (
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/progress"
)

// described implements progress.Relay, which documents the methods.
type described struct{ *parts }

func (d described) State() progress.State {
	restartAt, _ := d.publication.growingTo()
	return progress.State{
		History: d.status.history(), Server: d.monitor.Latest().Info, Tables: d.tables.Entries(), Publication: d.publication.state(),
		RestartAt: restartAt, EventsWait: d.backlog.eventsWait(), HasPublished: d.status.published.Load() > 0,
	}
}

func (d described) Describe(mark pglogrepl.LSN) checkpoint.Checkpoint {
	return checkpoint.Checkpoint{
		Publication: d.publication.mark(), Unpublished: d.backlog.unpublished(), LastTransactions: d.recent.settled(mark, d.opt.Translator.Tables()),
	}
}

func (d described) FollowTimeline() bool {
	follows := d.opt.Source.Follows
	return follows != nil && d.status.follow(follows())
}
