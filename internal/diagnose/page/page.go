// Package page renders the read-only status page. It shows the report of "walpost status", with the last hour
// of this process. Everything is embedded, so the page makes no request to another origin.
package page

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/singleflight"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
)

var (
	//go:embed page.css
	style string
	//go:embed page.js
	script string
)

// A request waits for the servers for patience. The queries go on for gatherTime, and later requests share them.
const (
	patience   = 7 * time.Second
	gatherTime = 30 * time.Second
)

var errSlow = &pg.Error{Text: "PostgreSQL did not respond within " + patience.String(), Fix: problem.Plain("check the server and the network"), Err: context.DeadlineExceeded}

// Page implements admin.Page. It outlives an instance, so the history survives a restart within the process.
type Page struct {
	gatherer atomic.Pointer[status.Gatherer]
	version  string
	flags    problem.Flags
	history  history
	latest   atomic.Pointer[[]diagnose.Status]
	facts    singleflight.Query[*diagnose.Facts]
}

// New takes the gatherer of the relay's configuration. flags may be nil.
func New(g *status.Gatherer, version string, flags problem.Flags) *Page {
	p := &Page{version: version, flags: flags}
	p.SetGatherer(g)
	p.facts.Ask, p.facts.Timeout = p.gather, patience
	return p
}

// SetGatherer replaces the gatherer after the relay's configuration was completed.
func (p *Page) SetGatherer(g *status.Gatherer) { p.gatherer.Store(g) }

// Record implements admin.Page.
func (p *Page) Record(s diagnose.Status) { p.history.record(&s) }

// Serve implements admin.Page.
func (p *Page) Serve(w http.ResponseWriter, r *http.Request, relays []diagnose.Status) {
	p.latest.Store(&relays)
	f, ok := p.facts.Get(r.Context())
	if !ok {
		f = p.gathererOf(&relays[0]).Without(errSlow, &relays[0])
	}
	var body bytes.Buffer
	if err := p.newView(f).document().Render(&body); err != nil {
		http.Error(w, "cannot render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src "+digest(style)+"; script-src "+digest(script)+
		"; img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	_, _ = body.WriteTo(cli.Clean(w))
}

func digest(source string) string {
	sum := sha256.Sum256([]byte(source))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func (p *Page) gathererOf(s *diagnose.Status) *status.Gatherer {
	g := *p.gatherer.Load()
	g.Operations = true
	g.Config, g.Instance = g.Config.ForShare(s.Slot.Name), func(context.Context) *diagnose.Status { return s }
	return &g
}

// gather gives the facts of the relay or, with shares, of the share that is worst off.
func (p *Page) gather() (worst *diagnose.Facts) {
	ctx, cancel := context.WithTimeout(context.Background(), gatherTime)
	defer cancel()
	severity := health.Pass
	for _, s := range *p.latest.Load() {
		g := p.gathererOf(&s)
		f, err := g.Gather(ctx)
		if err != nil {
			f = g.Without(err, &s)
		}
		found := diagnose.Diagnose(f).Verdict.Severity
		if worst == nil || found.Worse(severity) || found == severity && worst.Relay.IsStandby() {
			worst, severity = f, found
		}
		if f.Unreachable != nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			break
		}
	}
	return worst
}
