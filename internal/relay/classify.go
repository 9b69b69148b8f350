package relay

import (
	"errors"
	"fmt"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// action is what follows a session's end.
type action uint8

const (
	reconnect         action = iota // soon, for ever
	waitForSlot                     // look again every second, or when the holder has left
	awaitAnnouncement               // look again every five seconds
	hold                            // rarely: an operator has to act
	holdLong                        // very rarely: an operator has to act, and each attempt costs the server much
	giveUp                          // end the process: a decision is needed
	yield                           // end the instance: another one relays, or its sessions would block a migration
)

// ErrMisnamed is an error of Source.Open.
var ErrMisnamed = errors.New("events routed by the previous topic template are in quarantine, and later events of their aggregates would overtake them")

// ErrRoutingRefused is an error of Source.Locate and Source.BeforeTerm.
var ErrRoutingRefused = errors.New("the change of routing is not announced")

type kind struct {
	action action
	state  health.State
	reason health.Code // for readiness and metrics
	setup  bool        // before the first session it is a fault of the set-up
}

// isRefusal reports whether only an operator can remove the cause.
func (k kind) isRefusal() bool {
	return k.action == giveUp || k.action == hold || k.action == awaitAnnouncement
}

// isStall reports whether the relay stays the active one, and waits for an operator.
func (k kind) isStall() bool { return k.action == hold || k.action == holdLong }

// classify says what the end of a session means. What the connection does is
// passing; what a person has to change is held, because a restart would not
// mend it; a slot that is not what it was ends the process.
func classify(err error) kind {
	var decodeErr *decoder.DecodeError
	var reject *event.Reject
	var unknown *unknownRelationError
	var unconfigured *unconfiguredError
	var gap *incompleteTransactionError
	var kafka *kafkaError
	var elsewhere *elsewhereError
	switch {
	case err == nil, errors.Is(err, errMaybeRestored):
		return kind{reconnect, health.Starting, health.StreamEnded, false}
	case IsFenced(err), errors.Is(err, ErrReplaced): // before all that looks at the cause: it has an answer of Kafka in it
		return kind{yield, health.Stopped, health.TakenOver, false}
	case errors.Is(err, checkpoint.ErrNeedsMigration):
		return kind{yield, health.Holding, health.SchemaOutdated, false}
	case errors.As(err, &elsewhere) && elsewhere.final:
		return kind{giveUp, health.Stopped, health.Clone, false}
	case errors.As(err, &elsewhere):
		return kind{reconnect, health.Holding, health.Clone, false}
	case errors.As(err, &kafka):
		return kind{reconnect, health.Holding, health.KafkaRefuses, false}
	case errors.Is(err, pg.ErrStalePrimary):
		return kind{reconnect, health.Holding, health.StalePrimary, false}
	case errors.Is(err, pg.ErrTwoPrimaries):
		return kind{reconnect, health.Holding, health.TwoPrimaries, false}
	case errors.Is(err, pg.ErrAnotherServer):
		return kind{reconnect, health.Holding, health.AnotherServer, false}
	case errors.Is(err, pg.ErrNewerPrimary):
		return kind{reconnect, health.Holding, health.NewerPrimary, false}
	case errors.Is(err, pg.ErrDiverged):
		return kind{reconnect, health.Holding, health.StandbyBehind, false}
	case errors.Is(err, slot.ErrOnlyPrinted):
		return kind{waitForSlot, health.WaitingForSlot, health.OnlyPrinted, false}
	case errors.Is(err, slot.ErrStranger):
		return kind{waitForSlot, health.WaitingForSlot, health.AnotherProgram, false}
	case errors.Is(err, catalog.ErrInUse):
		return kind{waitForSlot, health.WaitingForSlot, health.SlotInUse, false}
	case errors.Is(err, slot.ErrNotFound):
		return kind{giveUp, health.Stopped, health.SlotMissing, false}
	case errors.Is(err, slot.ErrLost):
		return kind{giveUp, health.Stopped, health.SlotLost, false}
	case errors.Is(err, slot.ErrForeign):
		return kind{giveUp, health.Stopped, health.ForeignHistory, false}
	case errors.Is(err, catalog.ErrUnfit):
		return kind{giveUp, health.Stopped, health.SlotUnfit, false}
	case errors.As(err, &gap):
		return kind{giveUp, health.Stopped, health.Gap, false}
	case errors.Is(err, catalog.ErrPublication):
		return kind{hold, health.Holding, health.Publication, true}
	case errors.Is(err, catalog.ErrTable):
		return kind{hold, health.Holding, health.TableUnfit, true}
	case errors.Is(err, catalog.ErrServer):
		return kind{hold, health.Holding, health.ServerSetting, true}
	case errors.Is(err, catalog.ErrDenied):
		return kind{hold, health.Holding, health.NotPermitted, false}
	case errors.Is(err, slot.ErrUnsendable):
		return kind{holdLong, health.Holding, health.UnsendableRow, false}
	case errors.Is(err, slot.ErrProtocol):
		return kind{hold, health.Holding, health.ProtocolError, false}
	case errors.Is(err, quarantine.ErrNotEmpty):
		return kind{hold, health.Holding, health.QuarantineFails, false}
	case errors.Is(err, ErrRoutingRefused):
		return kind{awaitAnnouncement, health.Holding, health.RoutingDiffers, false}
	case errors.Is(err, ErrMisnamed):
		return kind{reconnect, health.Holding, health.Misnamed, false}
	case errors.As(err, &decodeErr):
		return kind{hold, health.Holding, health.Undecodable, false}
	case event.IsRegistryAway(err):
		return kind{reconnect, health.Holding, health.RegistryUnreachable, false}
	case errors.As(err, &reject), errors.As(err, &unknown), errors.As(err, &unconfigured):
		return kind{hold, health.Holding, health.MappingMismatch, false}
	case errors.Is(err, pg.ErrNoStandby):
		return kind{reconnect, health.Holding, health.StandbyMissing, false}
	case pg.IsLocked(err):
		return kind{reconnect, health.Holding, health.TableLocked, false}
	case pg.SQLState(err) == pgerrcode.TooManyConnections:
		return kind{reconnect, health.Holding, health.TooManyConnections, false}
	case slot.IsPassing(err) && pgerrcode.IsInsufficientResources(pg.SQLState(err)):
		return kind{reconnect, health.Holding, health.RefusalCode(err), false}
	case slot.IsPassing(err):
		return kind{reconnect, health.Holding, health.PostgresUnreachable, false}
	case health.FromPostgres(err):
		return kind{hold, health.Holding, health.RefusalCode(err), false}
	default:
		return kind{hold, health.Holding, health.Unexpected, false}
	}
}

// failedCommit is the position of the transaction that err blames, or zero.
func failedCommit(err error) pglogrepl.LSN {
	if e, ok := errors.AsType[*event.Reject](err); ok {
		return e.LSN
	}
	if e, ok := errors.AsType[*unsendableError](err); ok {
		return e.commit
	}
	if e, ok := errors.AsType[*heldError](err); ok {
		return e.commit
	}
	return 0
}

// unsendableError names the transaction, or the logical message outside of one, that the server cannot send.
// Both positions are zero where the server failed before it named the transaction, as it does in a row filter.
type unsendableError struct {
	err        error
	commit     pglogrepl.LSN
	messageEnd pglogrepl.LSN
	noTable    bool // events are logical messages
}

// newUnsendableError takes the transaction that the server was sending, or nil.
func newUnsendableError(err error, t *decoder.Transaction, noTable bool) *unsendableError {
	e := &unsendableError{err: err, noTable: noTable}
	if t != nil {
		e.commit = t.CommitLSN
	} else {
		e.messageEnd = catalog.CauseOf(err).MessageEnd
	}
	return e
}

func (e *unsendableError) Error() string {
	switch {
	case e.commit > 0:
		return fmt.Sprintf("%v; the transaction committed at %s", e.err, e.commit)
	case e.messageEnd > 0:
		return fmt.Sprintf("%v; the message is non-transactional and ends at %s", e.err, e.messageEnd)
	}
	return e.err.Error()
}

// Unwrap gives the cause.
func (e *unsendableError) Unwrap() error { return e.err }

// Remedy says how to get past this transaction or message, and no other. The slot's next position is inside
// of the commit record. Behind a message it is exactly the message's end: a commit may begin there.
func (e *unsendableError) Remedy() *problem.Remedy {
	fix := problem.RemedyOf(e.err)
	what, to := "transaction", e.commit+1
	if e.commit == 0 {
		what, to = "message", e.messageEnd
	}
	const seeManual = `if that does not help: see "PostgreSQL cannot send a row" in docs/troubleshooting.md`
	switch {
	case fix == nil:
		return e.skipRemedy(what, to)
	case !e.noTable:
		return fix.Or("if that does not help: %s", e.skipRemedy(what, to))
	case to == 0: // skipping loses events, so it is not offered beside a fix
		return fix.Or(seeManual)
	}
	return fix.Or(seeManual+` (the position for this %s is "--to %s")`, what, to)
}

// skipRemedy returns how to advance the slot to a position, which is zero if it is unknown.
func (e *unsendableError) skipRemedy(what string, to pglogrepl.LSN) *problem.Remedy {
	skip := problem.Do("stop walpost, skip this %s with %q, and start walpost again", what, walpost.SlotSkipTo.With(to))
	// The slot also passes what is before that place, and without a table nothing brings that back.
	wait := problem.Do("wait until %q shows no events in flight", walpost.Status)
	switch {
	case to == 0 && e.noTable:
		return problem.Do("PostgreSQL does not identify the transaction: find its commit LSN with pg_waldump").
			Then("Then %s, stop walpost, run %q with that LSN plus 1, and start walpost again", wait, walpost.SlotSkipTo).
			Then("This loses the transaction's events; without --to, all pending events are lost")
	case to == 0:
		return problem.Do("stop walpost, run %q, and start walpost again", walpost.SlotSkip).
			Then("%q then backfills the skipped events from the table", walpost.Recover)
	case e.noTable && e.commit > 0:
		return skip.Prefix("%s, ", wait).
			Warn("the transaction's events are lost, so the application must write them again").
			Then("%q then closes the gap", walpost.GiveUp)
	case e.noTable:
		return skip.Prefix("%s, ", wait).Then("a non-transactional message is not an event, so %q closes the gap", walpost.GiveUp)
	case e.commit > 0:
		return skip.Then("%q then backfills the transaction's other events from the table", walpost.Recover)
	}
	return skip.Then("%q closes the gap", walpost.Recover)
}

// withSkipHint extends the error for rows in the WAL that do not fit the mapping. Altering the table does not
// change those rows, so the hint also says how to skip them.
func withSkipHint(cause error, commit pglogrepl.LSN) error {
	return problem.WithHint(cause, problem.RemedyOr(cause, "fix the table").Then("Rows already in the WAL keep their old columns: if the relay is still stalled afterwards, "+
		`see "A mapped column was dropped" in docs/troubleshooting.md (the position for this transaction is "--to %s")`, commit+1))
}

// kafkaError is what the sink could not do before the stream is read. The sink
// repeats what passes, so little is left: a right that was taken away in between.
// It keeps Kafka's answers apart from PostgreSQL's, which they look like.
type kafkaError struct{ err error }

func (e *kafkaError) Error() string {
	return "cannot check which events are already in Kafka: " + e.err.Error()
}

func (e *kafkaError) Remedy() *problem.Remedy {
	return problem.RemedyOr(e.err, "check walpost's Kafka ACLs: READ on the topics, WRITE on its TransactionalId")
}

// Unwrap gives the cause.
func (e *kafkaError) Unwrap() error { return e.err }

// NeedsDecision says that Run ended because of something that only a person can
// decide: the slot is missing, lost, foreign or unfit.
func NeedsDecision(err error) bool { return classify(err).action == giveUp }

// ReasonOf is the readiness reason of the error with which Run has ended.
func ReasonOf(err error) health.Code { return classify(err).reason }
