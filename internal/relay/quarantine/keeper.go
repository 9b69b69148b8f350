package quarantine

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// Parts are what a Keeper works with.
type Parts struct {
	Options      *Options
	Term         Term
	Sink         Sink // nil: the sink cannot quarantine
	Census       *Census
	Tracker      *checkpoint.Tracker
	Translator   route.Translator
	Polls        bool          // the source is a polled table
	Messages     bool          // events are logical messages
	Timed        bool          // no record's time is before its commit
	IdleInterval time.Duration // see relay.Source
	Log          *zap.Logger
	Now          func() time.Time
}

// Keeper is one term's view of the quarantine. All its state and methods belong to one of the four owners.
type Keeper struct {
	Starter
	Index
	Writer
	Releaser
}

// env is the configuration, the log and the clock.
type env struct {
	schemaIDs route.SchemaIDs
	opt       *Options
	log       *zap.Logger
	now       func() time.Time
}

// New returns a Keeper that is off until Begin succeeds.
func New(p Parts) *Keeper {
	e := env{opt: p.Options, schemaIDs: route.SchemaIDsOf(p.Translator), log: p.Log, now: p.Now}
	reader := censusReader{env: e, Census: p.Census}
	room := &capacity{config: p.Options, census: p.Census}
	arrived := &arrivals{mu: &p.Census.mu}
	probes := &partitionProbes{env: e, sink: p.Sink, probedAt: map[string]time.Time{}, flowing: map[string]bool{}}
	inFlight := new(atomic.Pointer[release])

	k := &Keeper{}
	k.Index = Index{env: e, sink: p.Sink, translator: p.Translator, polls: p.Polls, arrivals: arrived, tableRead: &p.Census.tableRead}
	k.Writer = Writer{
		env: e, term: p.Term, sink: p.Sink, tracker: p.Tracker, translator: p.Translator, polls: p.Polls,
		census: p.Census, capacity: room, arrivals: arrived, inFlight: inFlight,
	}
	k.Releaser = Releaser{
		env: e, term: p.Term, sink: p.Sink, polls: p.Polls, on: &k.Writer.on, census: reader, room: room,
		schedule: schedule{
			env: e, sink: p.Sink, idleInterval: p.IdleInterval,
			census: p.Census, probes: probes, pauses: map[string]*topicPause{},
		},
		publisher: publisher{env: e, term: p.Term, sink: p.Sink, census: p.Census, probes: probes, inFlight: inFlight},
	}
	k.Starter = Starter{
		env: e, term: p.Term, sink: p.Sink, polls: p.Polls, messages: p.Messages, timed: p.Timed,
		census: reader, index: &k.Index, writer: &k.Writer,
	}
	return k
}

// ExpectReuse names the tables whose events cannot be recognized by their id and content. It is called before Begin.
func (k *Keeper) ExpectReuse(r sink.Reuse) {
	k.Index.reuse = r
	k.Writer.reuse = r
}
