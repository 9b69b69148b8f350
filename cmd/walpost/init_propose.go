package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/tablecheck"
	"github.com/walpost/walpost/slot"
)

// proposeMapping prints a configuration to stdout if init has failed for want of a mapping. It returns the error to report.
func (a *App) proposeMapping(ctx context.Context, cfg *config.Config, failure error) error {
	if reject, ok := errors.AsType[*event.Reject](failure); !ok || !reject.Unmapped || a.connector != nil {
		return failure
	}
	conn, err := ops.Connect(ctx, cfg, "init", pg.Newest)
	if err != nil {
		return errors.Join(failure, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	file, err := tablecheck.ProposeMapping(ctx, conn, cfg)
	if err != nil {
		return err
	}
	if a.json() {
		err = cli.WriteJSON(a.stdout, struct {
			Proposal string `json:"proposal"`
		}{file})
	} else {
		_, err = fmt.Fprint(a.stdout, file)
	}
	if err != nil {
		return err
	}
	save := "save it as " + config.DefaultFile
	if cfg.File != "" {
		save = "merge it into " + cfg.File
	}
	return &slot.Error{
		Kind: slot.ErrTable, Text: failure.Error(),
		HintText: fmt.Sprintf(`check the mapping that is proposed on standard output, %s, and run "walpost init" again`, save),
	}
}
