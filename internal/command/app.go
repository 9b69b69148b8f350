package command

import (
	"context"
	"fmt"
	"io"
	"strings"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/wire"
)

// The values of -o.
const (
	FormatTable = "table"
	FormatJSON  = "json"
)

// App is one run of the program: its output streams, the way to load its configuration, and the Debezium connector
// that the configuration names. It has no connections; Run opens them in a Session. cmd/walpost supplies Load, NewLogger
// and RunRelay.
type App struct {
	Stdin  io.Reader
	Stdout io.Writer // results
	Stderr io.Writer // everything else
	Format string    // FormatTable or FormatJSON
	// RelayFlags adds the flags that select this relay to the commands in a hint. It is nil before Load.
	RelayFlags problem.Flags

	Environ  []string
	ReadFile func(path string) ([]byte, error)

	Command   string   // such as "walpost slot drop"
	Arguments []string // for the operator log

	// Load reads the configuration, of the current share if there is one.
	Load func(config.Need) (*config.Config, error)
	// NewLogger returns a log on stderr. The caller defers logging.Flush.
	NewLogger func(*config.Config) (*zap.Logger, error)
	// RunRelay relays in this process until a signal comes or beside, which may be nil, returns.
	RunRelay func(ctx context.Context, cfg *config.Config, beside func(context.Context)) error
	Running  *wire.Instance // the relay that a command runs itself; nil: none

	Share string // the one for which the command works now; empty: all, or there are none

	Connector      *connectorconfig.Spec // what Load has read of a connector's file; nil: none
	ConnectorState string                // what a running Kafka Connect says of the connector; empty: nothing
	storage        takeover.Storage      // of the connector's position
}

// Name returns the last word of the command, such as "drop".
func (a *App) Name() string { return a.Command[strings.LastIndexByte(a.Command, ' ')+1:] }

// JSON says whether the result is for a program.
func (a *App) JSON() bool { return a.Format == FormatJSON }

// Warn prints a warning with its hint.
func (a *App) Warn(text string, hint *problem.Remedy) {
	cli.PrintWarning(a.Stderr, text, a.WithFlags(hint))
}

// Note prints a line of progress.
func (a *App) Note(text string) { cli.PrintNote(a.Stderr, text) }

// WithFlags renders a remedy with the relay's flags in its commands.
func (a *App) WithFlags(hint *problem.Remedy) string { return hint.With(a.RelayFlags).String() }

// Textf is fmt.Sprintf for a result or a note whose commands need the relay's flags.
func (a *App) Textf(format string, args ...any) string {
	return a.WithFlags(problem.Do(format, args...))
}

// Say prints a sentence, or the same as JSON.
func (a *App) Say(text string) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, struct {
			Result string `json:"result"`
		}{text})
	}
	_, err := fmt.Fprintln(a.Stdout, text)
	return err
}

// PrintSQL prints a script without masking anything in it, or the same as JSON.
func (a *App) PrintSQL(script string) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, struct {
			SQL string `json:"sql"`
		}{script})
	}
	_, err := fmt.Fprint(cli.Verbatim(a.Stdout), script)
	return err
}
