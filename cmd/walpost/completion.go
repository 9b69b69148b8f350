package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

// quarantineReasons are the values that --code offers. It accepts any, because another version may have stored them.
var quarantineReasons = []string{
	sink.MessageTooLarge, sink.RecordListTooLarge, sink.RequestTooLarge, sink.TopicMissing, sink.Unavailable, sink.TopicDenied,
	"INVALID_TOPIC_EXCEPTION", sink.UnsupportedCompression, sink.InvalidTimestamp, sink.InvalidRecord, sink.NoSuchPartition,
	health.NotMappable, health.SchemaRefused, stored.TableUnfit, sink.RowTooLarge, checkpoint.RowMissing, sink.RecordsLost, sink.PartitionerUndecided, checkpoint.NewerInKafka,
}

// registerCompletions makes the shell offer the values of flags, and file names only where a file is meant.
func registerCompletions(root *cobra.Command) {
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	values := map[string][]string{"code": quarantineReasons, "debezium-version": connectorconfig.Versions()}
	for _, o := range config.Options() {
		if o.Enum != nil {
			values[o.Flag] = o.Enum
		}
	}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if strings.Contains(c.Use, " FILE") {
			c.ValidArgsFunction = completeOneFile
		}
		register := func(f *pflag.Flag) {
			if complete := chooseCompletion(f, values[f.Name]); complete != nil {
				_ = c.RegisterFlagCompletionFunc(f.Name, complete) // fails only if the flag already has one
			}
		}
		c.Flags().VisitAll(register)
		c.PersistentFlags().VisitAll(register)
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
}

// chooseCompletion returns the completion of a flag's value, or nil for free text. values are those known by the flag's name.
func chooseCompletion(f *pflag.Flag, values []string) cobra.CompletionFunc {
	if fixed, ok := f.Value.(*command.Choice); ok {
		values = fixed.Values
	} else if f.Value.Type() == "bool" {
		values = []string{"true", "false"}
	}
	switch placeholder, _ := pflag.UnquoteUsage(f); {
	case values != nil:
		return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	case placeholder == "directory":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	case placeholder == "file", strings.HasSuffix(f.Name, "-file"), f.Name == "debezium", f.Name == "worker":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	}
	return nil
}

// completeOneFile offers file names for a command's only argument.
func completeOneFile(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveDefault
}
