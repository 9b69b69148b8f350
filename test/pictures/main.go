// Pictures draws the pictures of the README and the docs, as SVG.
//
//	go run ./test/pictures flow    # the way of an event
//	go run ./test/pictures kill    # a kill -9 on a time line, from a run on real servers
//	go run ./test/pictures demo    # a terminal in which the demo runs, from a run of it
//
// Each goes into docs, under its name. "go run ./test/bench -chart" draws the bench.
package main

import (
	"context"
	"fmt"
	"html"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
)

var pictures = map[string]func(context.Context) (*picture, error){"flow": flow, "kill": kill, "demo": demo}

func main() {
	if len(os.Args) != 2 || pictures[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage, in the root of the repository: go run ./test/pictures flow|kill|demo")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	p, err := pictures[os.Args[1]](ctx)
	stop()
	if err == nil {
		err = os.WriteFile(filepath.Join("docs", os.Args[1]+".svg"), []byte(p.String()), 0o644)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "pictures:", err)
		os.Exit(1)
	}
}

// Colours that hold on a light and on a dark page.
const (
	grey   = "#777"
	blue   = "#2f6fbb"
	orange = "#d9822b"
)

// picture is an SVG that is being drawn.
type picture struct {
	width, height int
	title         string // for readers who cannot see it
	body          strings.Builder
}

func (p *picture) add(format string, args ...any) { fmt.Fprintf(&p.body, format+"\n", args...) }

// text writes a line. anchor is start, middle or end.
func (p *picture) text(x, y float64, anchor, colour, text string) {
	p.add(`<text x="%.0f" y="%.0f" text-anchor="%s" fill="%s">%s</text>`, x, y, anchor, colour, html.EscapeString(text))
}

func (p *picture) String() string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d" font-family="sans-serif" font-size="13">
<title>%[3]s</title>
%[4]s</svg>
`, p.width, p.height, html.EscapeString(p.title), p.body.String())
}
