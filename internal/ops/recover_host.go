package ops

import (
	"context"
	"io"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/rows"
	"github.com/walpost/walpost/internal/setup"
	"github.com/walpost/walpost/internal/verify"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// RecoverHost is what Recover needs of the process that runs it.
type RecoverHost struct {
	// Output.
	Stderr    io.Writer
	Warn      func(text, hint string)
	Say       func(result string) error
	WithFlags func(hint string) string // adds this call's flags to the commands in a hint
	PrintPlan func(RecoveryPlan) error
	// Operate prints and logs a plan, runs do, and prints its outcome. giveUp is the reason, if events are given up.
	Operate func(conn *pgx.Conn, plan []string, giveUp string, do func(ctx context.Context, run string) (string, error)) error

	// What depends on the configuration's files, including a connector's.
	ReadFile            func(path string) ([]byte, error)
	LoadWithSink        func() (*config.Config, error)
	KafkaToAsk          func(*config.Config) (*sink.Kafka, error)
	Tables              func(context.Context, *pgx.Conn, *config.Config) ([]slot.Table, error)
	IDColumn            func(*config.Config) (func(*decoder.Relation) string, error)
	ReadOnlyTranslation func(context.Context, *config.Config, *pgx.ConnConfig) (*rows.Translation, error)
	Compared            func(context.Context, *config.Config, *pgx.Conn, verify.Options) (*verify.Report, error)
	ConnectorSetup      func(context.Context, *config.Config, *setup.Options) error // nil without a connector

	// Checks that recover shares with other commands.
	OwnSlot          func(context.Context, *pgx.Conn, *config.Config) error
	ForgottenSource  func(context.Context, *pgx.Conn, *config.Config) error
	RefuseOtherKafka func(context.Context, *pgx.Conn, *config.Config, *slot.Info) error
	WarnOfDeleting   func(context.Context, *pgx.Conn, *config.Config)

	// WithRelay calls f while a relay runs, in this process if there is no other. RunsRelay reports that case.
	WithRelay func(ctx context.Context, conn *pgx.Conn, f func(context.Context) (string, error)) (string, error)
	RunsRelay func() bool
	RelayHeld func(context.Context, *config.Config, *pgx.Conn) error // what stalls the relay, or nil
}

// RecoveryPlan is the result of "recover --plan".
type RecoveryPlan struct {
	Gaps        []checkpoint.Gap
	Lacking     string
	Steps       []string
	Cost        *Cost // nil: CostUnknown says why
	CostUnknown string
}
