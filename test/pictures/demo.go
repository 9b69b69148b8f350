package main

import (
	"context"
	"fmt"
	"html"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// demo runs the demo, and draws a terminal in which each line appears when it did.
func demo(ctx context.Context) (*picture, error) {
	dir, err := os.MkdirTemp("", "walpost-pictures-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	binary, err := testkit.BuildIn(ctx, dir, "cmd/demo")
	if err != nil {
		return nil, err
	}
	type line struct {
		at   time.Duration
		text string
	}
	lines, began := []line{{0, "$ go run ./cmd/demo --events 5000"}}, time.Now()
	run, err := proc.Start(proc.Spec{
		Path: "/bin/sh", Args: []string{"-c", `exec "$0" --events 5000 >&2`, binary}, Env: os.Environ(), User: proc.Self(), DeathSignal: syscall.SIGTERM,
		Line: func(text string) {
			// The demo's duration and progress show the writer's rate, which would be read as the relay's.
			if !strings.HasPrefix(text, "took ") && !strings.HasSuffix(text, " delivered") {
				lines = append(lines, line{time.Since(began), text})
			}
		},
	})
	if err != nil {
		return nil, err
	}
	if err := run.Wait(ctx); err != nil {
		run.End(syscall.SIGTERM)
		return nil, err
	}
	if run.Err() != nil {
		return nil, fmt.Errorf("demo: %w: %s", run.Err(), lines[len(lines)-1].text)
	}
	const lineHeight = 18
	p := &picture{width: 720, height: (len(lines) + 1) * lineHeight, title: "The demo commits 5000 events, relays them, and checks each one."}
	p.add(`<style>text{fill:#ddd;font-family:monospace;animation:appear 1ms backwards}@keyframes appear{from{opacity:0}}</style>`)
	p.add(`<rect width="100%%" height="100%%" rx="6" fill="#1e1e1e"/>`)
	for i, l := range lines {
		text := strings.ReplaceAll(html.EscapeString(l.text), " ", "\u00a0") // SVG folds spaces
		p.add(`<text x="12" y="%d" style="animation-delay:%.2fs">%s</text>`, (i+1)*lineHeight+4, l.at.Seconds(), text)
	}
	return p, nil
}
