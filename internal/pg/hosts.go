package pg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Hosts finds the server that a session belongs to, among all that a DSN leads
// to, and keeps every connection of the session on it.
//
// Locate begins a session. A DSN with several hosts, or with a name of several
// addresses, leads to the newest primary: the one of the highest timeline. With
// one address Locate asks nothing, and the first connection decides.
//
// Every connection that is made with Config asks the server when it started. One
// that reaches another server than the session's is refused: a position read on
// one server means nothing on another.
type Hosts struct {
	dsn         *pgx.ConnConfig
	slot        string
	application string

	mu           sync.Mutex
	current      *session
	known        Server // the newest timeline that was streamed from
	follows      int32  // see Follows
	oldPrimaries oldPrimaries
}

// session is what all connections of one session have in common.
type session struct {
	config  *pgx.ConnConfig
	refused bool // a server of the DSN refused the login, and may be the primary
	located bool // by Locate; guarded by Hosts.mu
	// primary is for what only a primary can do, where the session is on a standby; nil: no other
	// server is named. Guarded by Hosts.mu.
	primary *pgx.ConnConfig
	writes  *Server // the server that primary leads to; nil: not known. Guarded by Hosts.mu
	over    bool    // the next Locate begins another; guarded by Hosts.mu

	mu     sync.Mutex
	any    bool    // the DSN does not say which servers are meant: the primary is
	free   bool    // nothing holds its connections together any more
	server *Server // nil before the first connection
	known  Server  // see Hosts.known
}

// NewHosts connects to nothing. Where the DSN asks for a standby, it is the one with the slot
// of that name; empty: any.
func NewHosts(cfg *pgx.ConnConfig, slot, application string) *Hosts {
	return &Hosts{dsn: cfg, slot: slot, application: application, current: bind(cfg, nil, Server{})}
}

// Config leads to the server of the session. It is another pointer after Locate
// has begun a new one: connections that were made with an older one are to be made
// again.
func (h *Hosts) Config() *pgx.ConnConfig {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current.config
}

// All leads to each server of the DSN.
func (h *Hosts) All() *pgx.ConnConfig { return h.dsn }

// Here is the server that the session's connections have reached; nil: none yet, or it
// does not tell.
func (h *Hosts) Here() *Server {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current.reached()
}

// answerTimeout is how long a server has to show that it is there.
const answerTimeout = 3 * time.Second

// Serves says whether that server of the session is a primary that answers a new connection,
// and was not restarted.
func (h *Hosts) Serves(ctx context.Context, s *Server) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := Connect(ctx, h.Config(), h.application)
	if err != nil {
		return false
	}
	defer conn.Close(context.WithoutCancel(ctx))
	is, err := Identify(ctx, conn.PgConn())
	return err == nil && is != nil && is.Started == s.Started && !is.InRecovery
}

// Writable leads to the primary also where the session is on a standby, if the DSN names
// both.
func (h *Hosts) Writable() *pgx.ConnConfig {
	h.mu.Lock()
	defer h.mu.Unlock()
	if here := h.current.reached(); here == nil || !here.InRecovery || h.current.primary == nil {
		return h.current.config
	}
	return h.current.primary
}

// Primary is the configuration for what only a primary can do, where a DSN asks for a
// standby.
func Primary(cfg *pgx.ConnConfig) *pgx.ConnConfig {
	cfg = cfg.Copy()
	cfg.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
	return cfg
}

// Streamed notes the cluster and the timeline that are streamed from. From here on this process
// refuses a server of the same cluster with a lower one.
func (h *Hosts) Streamed(systemID string, timeline int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current.over, h.follows = true, 0
	h.current.identified(systemID)
	if h.known.SystemID != systemID || h.known.Timeline < timeline {
		h.known = Server{SystemID: systemID, Timeline: timeline}
	}
}

// Ended says that the session of that Config is over. A session that only waits,
// because the slot is in use, is not, and the next Locate leaves it as it is.
func (h *Hosts) Ended(config *pgx.ConnConfig) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current.config != config {
		return
	}
	h.current.over = true
	h.current.mu.Lock()
	h.current.free, h.current.known = true, h.known
	h.current.mu.Unlock()
}

// Locate finds the server for a new session. Its errors pass, unless every host
// refuses for good.
func (h *Hosts) Locate(ctx context.Context) error {
	h.mu.Lock()
	current, known := h.current, h.known
	waits := current.located && !current.over
	h.mu.Unlock()
	if waits {
		return nil
	}
	list := targets(ctx, h.dsn)
	next := current
	switch {
	case len(list) > 1:
		best, all, err := h.newest(ctx, list, known)
		if err != nil {
			return err
		}
		to := best.target.config
		if best.err != nil { // it was promoted
			to = to.Copy()
			to.ValidateConnect = nil
		}
		next = bind(to, best.server, known)
		next.refused = anyLoginRefused(all)
		next.primary = Primary(h.dsn)
		if p := newestPrimary(all, known); p != nil {
			next.primary, next.writes = Primary(p.target.config), p.server
		}
	case current.over:
		next = bind(h.dsn, nil, known)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	next.located = true
	h.current = next
	return nil
}

func (h *Hosts) newest(ctx context.Context, list []target, known Server) (*found, []found, error) {
	all := survey(ctx, list, h.application, h.slot, func(s *Server) bool { return !s.InRecovery && s.Timeline >= known.Timeline })
	best, err := choose(all, known)
	switch {
	case err != nil:
	case best == nil:
		if err = onlyPrimaryLeft(all); err == nil {
			err = unreachable(all, h.dsn)
		}
	case h.slot != "" && h.dsn.ValidateConnect != nil && (best.server.InRecovery || best.second):
		err = away(all, h.slot)
	}
	return best, all, err
}

// Newer looks where the DSN leads now, while a session streams, and says why the
// session must end: a newer primary, another server, or nothing that tells which one
// is meant. It makes a new connection to each address: those that are open stay with an
// old primary when a proxy or a name leads elsewhere.
func (h *Hosts) Newer(ctx context.Context) error {
	h.mu.Lock()
	current, known := h.current, h.known
	h.mu.Unlock()
	ours := current.reached()
	if ours == nil {
		return nil
	}
	if ours.InRecovery {
		return h.lookAtPrimaries(ctx, current, ours, known)
	}
	all, err := h.compare(ctx, ours, known)
	if err != nil {
		// A single connection may have gone astray.
		all, err = h.compare(ctx, ours, known)
	}
	if err == nil {
		h.oldPrimaries.look(ours, all)
	}
	return err
}

// Elsewhere says whether transactions are committed on an older primary, which a session
// does not see, or on a newer one than a standby follows. It is as old as the last Newer.
func (h *Hosts) Elsewhere() error { return h.oldPrimaries.found() }

// compare says why a new session would not be on our server, and who has answered.
func (h *Hosts) compare(ctx context.Context, ours *Server, known Server) ([]found, error) {
	list := targets(ctx, h.dsn)
	named := slices.ContainsFunc(list, func(t target) bool { return t.address == ours.Address })
	// Ours is there as long as its address does not lead elsewhere. A connection that
	// fails says nothing against a stream that works.
	there := false
	all := slices.DeleteFunc(survey(ctx, list, h.application, h.slot, func(*Server) bool { return false }), func(f found) bool {
		silent := f.server == nil || f.server.Started == ""
		if silent {
			there = there || !named || f.target.address == ours.Address
		} else {
			there = there || f.server.same(ours)
		}
		return silent
	})
	if there {
		all = append(all, found{server: ours})
	}
	best, err := choose(all, known)
	switch {
	case err != nil:
		return nil, err
	case best == nil || best.server.InRecovery:
		return all, outdated(ours, all, known) // no primary; a standby may know of one
	case best.server.same(ours):
		return all, nil
	case best.server.sameCluster(ours.SystemID) && best.server.Timeline > ours.Timeline:
		return nil, &Error{
			Err: ErrNewerPrimary,
			Text: fmt.Sprintf("%s is a newer primary (timeline %d) than %s (timeline %d): streaming continues from the newer primary",
				best.server.Address, best.server.Timeline, ours.Address, ours.Timeline),
		}
	}
	return nil, anotherServer(ours, best.server)
}

// bind makes a session on a server, or on the one that its first connection
// reaches.
func bind(cfg *pgx.ConnConfig, server *Server, known Server) *session {
	s := &session{config: cfg.Copy(), server: server, known: known}
	wanted := cfg.ValidateConnect
	s.any = wanted == nil
	s.config.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		if wanted != nil {
			err := wanted(ctx, conn)
			if _, second := errors.AsType[*pgconn.NotPreferredError](err); err != nil && !second {
				return err
			}
		}
		return s.check(ctx, conn)
	}
	return s
}

func (s *session) reached() *Server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.server
}

// identified adds what only the stream tells.
func (s *session) identified(systemID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil && s.server.SystemID == "" {
		is := *s.server // others read the old one
		is.SystemID = systemID
		s.server = &is
	}
}

// check refuses a connection to another server than the session's.
func (s *session) check(ctx context.Context, conn *pgconn.PgConn) error {
	is, err := Identify(ctx, conn)
	if err != nil || is == nil {
		return err // a server that does not tell is taken as it is
	}
	is.Address = conn.Conn().RemoteAddr().String()
	if is.InRecovery && s.any {
		err := isStandby(is)
		if !s.refused {
			err.Kind = ErrNoPrimary
		}
		return err
	}
	// The checkpoint's connection outlives a session, and must not follow a proxy to an old primary
	// before the next session begins: that server has the checkpoint of an earlier claim.
	s.mu.Lock()
	unbound, known := s.server == nil || s.free, s.known
	s.mu.Unlock()
	if unbound && is.Timeline > 0 && is.Timeline < known.Timeline {
		if err := is.control(ctx, conn); err != nil {
			return err
		}
		if err := outdated(is, nil, known); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.server == nil:
		s.server = is
	case !s.free && !s.server.same(is):
		return anotherServer(s.server, is)
	}
	return nil
}

// Newest is the configuration for a command that looks once: it leads to the server
// that a relay would stream from. Where none can be told, it is cfg. Where the slot may be on a
// server that does not answer, each connection fails with that: another server is not the right one.
func Newest(ctx context.Context, cfg *pgx.ConnConfig, slot, application string) *pgx.ConnConfig {
	h := NewHosts(cfg, slot, application)
	err := h.Locate(ctx)
	switch {
	case errors.Is(err, ErrSlotAway):
		cfg = cfg.Copy()
		cfg.ValidateConnect = func(context.Context, *pgconn.PgConn) error { return err }
		return cfg
	case err != nil:
		return cfg
	}
	return h.Config()
}

// Writable is Newest for a command that writes. Where the DSN asks for a standby, it leads
// to the primary, if that is named, too.
func Writable(ctx context.Context, cfg *pgx.ConnConfig, slot, application string) *pgx.ConnConfig {
	h := NewHosts(cfg, slot, application)
	err := h.Locate(ctx)
	switch {
	case errors.Is(err, ErrSlotAway):
		return Primary(cfg)
	case err != nil:
		return cfg
	}
	return h.Writable()
}
