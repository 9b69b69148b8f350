package requirecmd

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
)

// New returns the command "walpost require-event".
func New(a *command.App) *cobra.Command {
	var o Options
	cmd := &cobra.Command{
		Use:   "require-event TABLE",
		Short: "Refuse changes to a table that have no event",
		Long: `Guard a table with triggers: a transaction that inserts, deletes or changes one of its
rows, and inserts no event into the outbox, fails at commit. Run the command as the
owner of both tables. Running it again replaces the table's guard.

"set local walpost.require_event = off" waives the guard for a migration or for test
fixtures. See docs/reference/require-event.md.`,
		Example: `  walpost require-event orders --warn
  walpost require-event orders --columns status,total
  walpost require-event orders --remove`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.UsageError("require-event takes one table", "name the table whose changes need an event, such as orders")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case cmd.Flags().Changed("columns") && len(o.Columns) == 0:
				return cli.UsageError("--columns is empty", "list columns, or omit the flag to guard all of them")
			case o.Remove && (o.Warn || len(o.Columns) > 0):
				return cli.UsageError("--remove cannot be combined with --warn or --columns", "omit --remove to replace the guard")
			case o.LockTimeout < time.Millisecond || o.LockTimeout > 30*time.Second:
				return cli.UsageError("--lock-timeout is out of range", "use a duration from 1ms to 30s")
			}
			o.Table = args[0]
			o.OnlyNamed = cmd.Flags().Changed("table")
			for i, column := range o.Columns {
				o.Columns[i] = strings.TrimSpace(column)
			}
			return Run(cmd.Context(), a, o)
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&o.Columns, "columns", nil, "an update needs an event only if it changes a column in this `list`; by default, any column")
	flags.BoolVar(&o.Warn, "warn", false, "raise a warning, and let the transaction commit")
	flags.BoolVar(&o.Remove, "remove", false, "remove the table's guard")
	flags.BoolVar(&o.Print, "print", false, "print the SQL for a migration tool, and change nothing")
	flags.DurationVar(&o.LockTimeout, "lock-timeout", 3*time.Second, "longest wait for a table's lock, during which the application waits too; not part of --print")
	return cmd
}
