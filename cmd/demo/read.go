package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// readTimeout is how long --read waits for the first record.
const readTimeout = 30 * time.Second

// read prints the records of a topic, for users who have no Kafka client at hand.
// It waits for the first record, because the relay may still be creating the topic.
func (d *demonstration) read(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var records []topic.Record
	var err error
	for len(records) == 0 && wait.Err() == nil {
		err = eventually(wait, func() (err error) {
			if records, err = topic.Read(wait, d.opt.brokers, d.opt.read); err == nil && len(records) == 0 {
				err = errors.New("topic " + d.opt.read + " has no records")
			}
			return err
		})
	}
	if err != nil {
		return withHint(err, `check --brokers, and whether the relay is running: "walpost status"`)
	}
	var b strings.Builder
	for _, r := range records {
		fmt.Fprintf(&b, "topic   %s\nkey     %s\nvalue   %s\n", d.opt.read, r.Key, r.Value)
		for _, h := range r.Headers {
			fmt.Fprintf(&b, "header  %s=%s\n", h.Key, h.Value)
		}
		b.WriteString("\n")
	}
	_, err = fmt.Fprint(cli.Clean(d.stdout), b.String())
	return err
}
