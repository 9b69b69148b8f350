// Package runner runs the binary of walpost for tests and benches: it starts the process, follows its
// log, and asks its admin listener. The process ends when the one that started it ends.
package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// Relay is a running "walpost run", or another command that has an admin listener.
type Relay struct {
	*proc.Process
	Args  []string
	admin atomic.Pointer[string]
}

// Start starts it as the user that we are. The address of the admin listener is the value of --admin-listen.
// Where that has port 0, the relay's log tells it: then spec.Line must be set, and the log must be JSON.
func Start(spec proc.Spec) (*Relay, error) {
	r := &Relay{Args: spec.Args}
	for i, arg := range spec.Args {
		if i > 0 && spec.Args[i-1] == "--admin-listen" && !strings.HasSuffix(arg, ":0") && arg != "off" {
			r.admin.Store(&arg)
		}
	}
	if each := spec.Line; each != nil {
		spec.Line = func(text string) {
			var line struct{ Msg, Address string }
			if json.Unmarshal([]byte(text), &line) == nil && line.Msg == "admin listener" {
				r.admin.Store(&line.Address)
			}
			each(text)
		}
	}
	spec.User, spec.DeathSignal = proc.Self(), syscall.SIGKILL
	var err error
	if r.Process, err = proc.Start(spec); err != nil {
		return nil, err
	}
	return r, nil
}

// Admin is the address of the admin listener; empty until it is known.
func (r *Relay) Admin() string {
	if addr := r.admin.Load(); addr != nil {
		return *addr
	}
	return ""
}

// Get asks the admin listener.
func (r *Relay) Get(ctx context.Context, path string) (code int, body []byte, err error) {
	return Get(ctx, r.Admin(), path)
}

// Status is /status.json.
func (r *Relay) Status(ctx context.Context) (s admin.Status, err error) {
	code, body, err := r.Get(ctx, "/status.json")
	if err != nil {
		return s, err
	}
	if code != http.StatusOK {
		return s, fmt.Errorf("/status.json answers %d: %s", code, body)
	}
	return s, json.Unmarshal(body, &s)
}

// client keeps no connections, so that nothing of them is left when the tests end.
var client = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

// Get asks the admin listener at an address, whichever process has it now.
func Get(ctx context.Context, addr, path string) (code int, body []byte, err error) {
	if addr == "" {
		return 0, nil, errors.New("the admin listener is not up yet")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return 0, nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	return response.StatusCode, body, err
}
