package admin

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

// probe answers with a status code and what becomes the body.
type probe func(r *http.Request) (code int, body any)

func (p probe) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	code, body := p(r)
	answer(w, code, body)
}

// quarkus turns an answer into the form of MicroProfile Health.
func (p probe) quarkus(r *http.Request) (int, any) {
	code, body := p(r)
	status := "UP"
	if code != http.StatusOK {
		status = "DOWN"
	}
	return code, map[string]any{"status": status, "checks": []any{
		map[string]any{"name": "walpost", "status": status, "data": body},
	}}
}

var locked = health.StatusLocked.String()

func (s *Server) live(r *http.Request) (int, any) {
	err, ok := s.alive.Get(r.Context())
	switch {
	case !ok:
		return http.StatusServiceUnavailable, map[string]any{"live": false, "reason": locked}
	case err != nil:
		return http.StatusServiceUnavailable, map[string]any{"live": false, "reason": err.Error()}
	}
	return http.StatusOK, map[string]any{"live": true}
}

// started is true as soon as the server listens: the configuration was good.
func (s *Server) started(*http.Request) (int, any) {
	return http.StatusOK, map[string]any{"started": true}
}

// readiness is the body of /readyz. Detail, Hint and Maintenance may name a topic or an
// event, so that they are for this machine only.
type readiness struct {
	Ready     bool       `json:"ready"`
	State     string     `json:"state,omitempty"`
	Slot      string     `json:"slot,omitempty"`
	Reason    *string    `json:"reason"`
	Detail    *string    `json:"detail,omitempty"`
	Hint      *string    `json:"hint,omitempty"`
	HolderPID *int32     `json:"holder_pid,omitempty"`
	Since     *time.Time `json:"since,omitempty"`
	// Others are the codes of the findings besides Reason. A relay that is ready can have some.
	Others []health.Code `json:"other_findings,omitempty"`
	// Maintenance explains a delay, and makes nothing ready.
	Maintenance *diagnose.Maintenance `json:"maintenance,omitempty"`
}

func (s *Server) ready(r *http.Request) (int, any) {
	snapshot, ok := s.snapshot.Get(r.Context())
	if !ok {
		return http.StatusServiceUnavailable, readiness{Reason: diagnose.ClippedText(locked)}
	}
	body := readiness{
		Ready: snapshot.Ready, State: string(snapshot.State), Slot: snapshot.SlotName,
		Reason: diagnose.ClippedText(snapshot.Reason.String()), Since: diagnose.Instant(snapshot.Since),
	}
	if r.URL.Query().Get("standby") == "ok" {
		body.Ready = snapshot.StandbyReady
		if f := snapshot.StandbyFault; f != nil {
			body.Reason, snapshot.Detail, snapshot.Hint = diagnose.ClippedText(f.Code.String()), f.Text, f.Hint
		}
	}
	if snapshot.State == health.WaitingForSlot && snapshot.Slot != nil {
		body.HolderPID = snapshot.Slot.ActivePID
	}
	if !body.Ready && body.Reason == nil {
		body.Reason = diagnose.ClippedText(string(snapshot.State))
	}
	body.Others = slices.DeleteFunc(new(diagnose.StatusFrom(snapshot, nil)).Codes(), func(c health.Code) bool { return c.String() == words.OrEmpty(body.Reason) })
	if s.isLocal(r) {
		body.Detail, body.Hint, body.Maintenance = diagnose.ClippedText(snapshot.Detail), diagnose.ClippedText(snapshot.Hint.With(s.opt.RelayFlags).String()), diagnose.MaintenanceFrom(snapshot.Maintenance)
	}
	if !body.Ready {
		return http.StatusServiceUnavailable, body
	}
	return http.StatusOK, body
}

var notLocal = map[string]any{
	"error": "the status page is off while admin.listen is open to the network, and is never served to remote clients",
	"hint":  "run walpost status on the relay's machine or in its pod, or bind to loopback with admin.listen=127.0.0.1:8642; for kubectl port-forward, set admin.trust_loopback",
}

func (s *Server) status(r *http.Request) (int, any) {
	if !s.isLocal(r) {
		return http.StatusForbidden, notLocal
	}
	snapshot, ok := cmp.Or(s.shares[r.URL.Query().Get("slot")], s.snapshot).Get(r.Context())
	if !ok {
		return http.StatusServiceUnavailable, map[string]any{"error": locked}
	}
	return http.StatusOK, s.statusFrom(snapshot)
}

func (s *Server) statusFrom(snapshot health.Snapshot) Status {
	status := diagnose.StatusFrom(snapshot, s.opt.RelayFlags)
	if s.opt.WALGuard != nil {
		status.WALGuard = s.opt.WALGuard()
	}
	return status
}

// endpoints in the order in which they are listed to who asks for another.
var endpoints = []string{"/livez", "/readyz", "/startupz", "/metrics", "/status.json"}

// nothing answers every other path and method.
func (s *Server) nothing(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		answer(w, http.StatusMethodNotAllowed, map[string]any{"error": "only GET and HEAD are served"})
		return
	}
	answer(w, http.StatusNotFound, map[string]any{"error": "not found", "endpoints": endpoints})
}

func answer(w http.ResponseWriter, code int, body any) {
	data, err := json.Marshal(body)
	if err != nil {
		code, data = http.StatusInternalServerError, []byte(`{"error":"cannot encode the response"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	_, _ = cli.Clean(w).Write(append(logging.MaskJSON(data), '\n')) // it may be read on a terminal
}
