package main

import (
	"errors"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
)

// needsTable refuses what cannot be where events are logical messages. why is one sentence.
func needsTable(cfg *config.Config, why, hint string) error {
	if !cfg.Messages() {
		return nil
	}
	return &cli.Exit{Code: cli.Usage, Err: errors.New(why + ": with source message no table has the events"), HintText: hint}
}
