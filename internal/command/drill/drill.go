package drill

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go/sasl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/outbox"
)

// Options of a Drill. All but TLS, SASL, Polls and Keep are needed.
type Options struct {
	Conn    *pgx.ConnConfig
	Brokers []string
	TLS     *tls.Config
	SASL    sasl.Mechanism

	// Polls says that the relay asks the table: the drill makes a cursor, and no slot.
	Polls bool
	// Events is how many the drill commits.
	Events int
	// Keep leaves everything where it is at the end.
	Keep bool
	// Config is handed to the children as it is.
	Config json.RawMessage
	// Command makes the command of a child with that role, which reads a Spec from
	// its standard input and ends when that is closed.
	Command func(role string) (*exec.Cmd, error)

	// patience is how long a drill waits for what has to come; default 20 s.
	patience time.Duration
	// tamper breaks the product at a point of a drill, for tests.
	tamper tamper
}

// tamper is how tests break what a drill has to notice.
type tamper struct {
	beforeRelay func(context.Context, *arena) error
	beforeRetry func(context.Context, *arena) error
	versions    outbox.VersionPolicy
	dedup       outbox.DedupPolicy
	handler     func(*arena, outbox.Handler) outbox.Handler
}

// The roles of children.
const (
	RoleRelay   = "relay"
	RoleService = "service"
	RoleReplay  = "replay" // publishes everything again, and ends
)

// Spec is what a child is told.
type Spec struct {
	Config json.RawMessage `json:"config"`
	Name   string          `json:"name"`   // of schema and publication
	Source string          `json:"source"` // name of the slot, or of the cursor
	Topic  string          `json:"topic"`
	Proxy  string          `json:"proxy"`
	Events int             `json:"events"`
}

// Info describes a drill.
type Info struct {
	Name  string `json:"name"`
	Shows string `json:"shows"`
	run   func(context.Context, *arena, *Report) error
}

// List gives the drills there are.
func List() []Info { return slices.Clone(drills[:]) }

var drills = [...]Info{
	{"stop-service-after-commit", "a service that crashes right after its commit loses no event, and a rollback publishes none", stopService},
	{"stop-connector", "a relay that is stopped while publishing and restarted later loses nothing and publishes nothing twice", stopConnector},
	{"stop-broker", "a relay waits while all brokers are unreachable, and resumes automatically", stopBroker},
	{"kill-relay-after-ack", "a relay killed after Kafka stores a record but before the acknowledgement arrives loses nothing and keeps the order", killRelay},
	{"repeat-message", "a record redelivered to two consumers at once, and after an offset reset, has one side effect", repeatMessage},
	{"replay-from-quarantine", "an event that Kafka refuses blocks only its own aggregate; a retry publishes it in order, and replayed events are recognised as duplicates", replayFromQuarantine},
	{"versions-out-of-order", "versions are applied in order; an event after a version gap is refused, delayed or parked instead of applied", versionsOutOfOrder},
}

// prefix begins every name in PostgreSQL, topicPrefix that of the topic.
const (
	prefix      = pg.DrillPrefix
	topicPrefix = "walpost.drill."
)

// failure returns the error "what: cause" with a hint. The cause may be nil.
func failure[A problem.Advice](what string, cause error, hint A) error {
	if cause != nil {
		what += ": " + cause.Error()
	}
	return &problem.Error{Text: what, Fix: problem.AsRemedy(hint), Err: cause}
}

// index of a drill, -1 if there is none of that name.
func index(name string) int {
	return slices.IndexFunc(drills[:], func(d Info) bool { return d.Name == name })
}

// Validate says what is wrong with a name or a number of events.
func Validate(name string, events int) error {
	if index(name) < 0 {
		return problem.New(fmt.Sprintf("unknown drill %q", name), problem.Do("see %q for the names", walpost.DrillList))
	}
	if events < 4 {
		return problem.New("a drill needs at least 4 events", "raise --events")
	}
	return nil
}

// Run runs the named drill. The report tells what held; an error says that the
// drill could not be brought to its end.
func Run(ctx context.Context, name string, opt Options) (*Report, error) {
	if err := Validate(name, opt.Events); err != nil {
		return nil, err
	}
	if opt.patience == 0 {
		opt.patience = 20 * time.Second
	}
	a, err := newArena(opt)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	report := &Report{Drill: name, Name: a.name, Topic: a.topic, Kept: opt.Keep}
	if err = a.make(ctx); err == nil {
		err = drills[index(name)].run(ctx, a, report)
	}
	if err = errors.Join(err, a.close(context.WithoutCancel(ctx))); err != nil {
		return nil, fmt.Errorf("drill %s: %w", name, err)
	}
	report.Seconds = time.Since(began).Seconds()
	return report, nil
}

func random() string {
	b := make([]byte, 6)
	_, _ = rand.Read(b)
	return hex.EncodeToString(b)
}
