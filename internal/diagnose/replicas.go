package diagnose

import (
	"slices"
	"strings"
)

// maxApplication is the length at which PostgreSQL truncates an application_name.
const maxApplication = 63

// WithHost appends a host name to a relay's application_name. A name that does not fit loses its domain and then its
// beginning, because the names of pods differ at the end.
func WithHost(application, host string) string {
	room := maxApplication - len(application) - len("@")
	if len(host) > room {
		host, _, _ = strings.Cut(host, ".")
	}
	if host == "" || room < 2 {
		return application
	}
	if len(host) > room {
		host = "*" + host[len(host)-room+1:]
	}
	return application + "@" + host
}

// Replica is one of the relays of a slot or cursor.
type Replica struct {
	ID      string `json:"instance"`
	Role    string `json:"role"` // "active", "standby" or "not streaming"
	Host    string `json:"host,omitempty"`
	Address string `json:"address,omitempty"`
	Local   bool   `json:"local"` // it is the one that responded
}

// Name returns the replica's id, with its host if that is known.
func (r Replica) Name() string {
	if r.Host == "" {
		return r.ID
	}
	return r.ID + " on " + r.Host
}

// Replicas lists the relays that PostgreSQL sees, and the local one. The active one comes first.
func (f *Facts) Replicas() (list []Replica) {
	active := f.ActiveInstance()
	add := func(r Replica) {
		if r.ID == "" || slices.ContainsFunc(list, func(other Replica) bool { return other.ID == r.ID }) {
			return
		}
		switch r.Local = f.Relay != nil && f.Relay.Instance == r.ID; active {
		case r.ID:
			r.Role = "active"
		case "":
			r.Role = "not streaming"
		default:
			r.Role = "standby"
		}
		list = append(list, r)
	}
	for _, u := range f.Instances {
		add(Replica{ID: InstanceID(u.Application), Host: u.Host, Address: u.Address})
	}
	if add(Replica{ID: active, Host: f.Owner.Host}); f.Relay != nil {
		add(Replica{ID: f.Relay.Instance})
	}
	slices.SortStableFunc(list, func(a, b Replica) int { return strings.Compare(a.Role, b.Role) })
	return list
}

// InstanceName returns an instance's id, with its host if that is known.
func (f *Facts) InstanceName(id string) string {
	for _, r := range f.Replicas() {
		if r.ID == id {
			return r.Name()
		}
	}
	return id
}
