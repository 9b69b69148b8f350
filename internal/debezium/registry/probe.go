package registry

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Probed is the answer of one address of a registry.
type Probed struct {
	Address   string // without credentials
	Registers bool   // the converter registers its schemas
	Err       error
	Unsure    bool // the server answered, but does not list schemas
}

// Probe sends one read-only request to each address of a converter's registry. It returns nil if there is none.
func Probe(of kafkaconnect.Converter) []Probed {
	c, ok := of.(*converter)
	if !ok {
		return nil
	}
	var via client
	var path, option string
	var registers bool
	switch s := c.store.(type) {
	case *confluent: // the filter keeps the answer short
		via, registers, path, option = s.client, s.register, "subjects?limit=1&subjectPrefix=walpost-check", "schema.registry.url"
	case *apicurio:
		via, registers, path, option = s.client, s.register, "search/artifacts?limit=1", apicurioPrefix+"url"
	}
	option = part(c.role) + ".converter." + option
	list := make([]Probed, len(via.bases))
	var asked sync.WaitGroup
	for i, base := range via.bases {
		p := &list[i]
		address, err := url.Parse(base)
		if err != nil || address.Host == "" { // the text may hold a password
			p.Address, p.Err = "(invalid)", problem.New("the address is not a URL", "correct "+option)
			continue
		}
		address.User = nil
		p.Address, p.Registers = address.String(), registers
		asked.Go(func() { p.judge(via, base, path, option) })
	}
	asked.Wait()
	return list
}

func (p *Probed) judge(via client, base, path, option string) {
	via.bases = []string{base}
	text, err := via.ask(http.MethodGet, path, "", nil)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // without the URL and its user
	}
	no, refused := errors.AsType[*refusal](err)
	switch {
	case refused && (no.status == http.StatusUnauthorized || no.status == http.StatusForbidden || no.status == http.StatusProxyAuthRequired):
		p.Err = problem.WithHint(fmt.Errorf("the registry returned HTTP %d: %w", no.status, err), "correct the registry's credentials in the converter's options")
	case refused:
		p.Unsure, p.Err = true, problem.WithHint(fmt.Errorf("the server returned HTTP %d when listing schemas", no.status), "check the path in "+option)
	case err != nil:
		p.Err = problem.WithHint(err, "start the registry, or correct "+option)
	case !json.Valid(text):
		p.Err = problem.New("the response is not from a schema registry", "correct "+option)
	}
}
