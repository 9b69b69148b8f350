package slot

import (
	"errors"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
)

// errMoved ends the monitor's session on a server that is not the relay's any more.
var errMoved = errors.New("monitoring is moving to another server")

// Move makes the monitor look at the server that config leads to.
func (m *Monitor) Move(config *pgx.ConnConfig) {
	config = bounded(config)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.opt.Config = config
	select {
	case m.serverMoved <- struct{}{}:
	default:
	}
	if m.wake != nil {
		m.wake()
	}
}

// settings is where to connect. From here on a Move counts again.
func (m *Monitor) settings() *pgx.ConnConfig {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.serverMoved:
	default:
	}
	return m.opt.Config
}

// monitorTimeout is the monitor's statement_timeout.
const monitorTimeout = 3 * time.Second

// bounded returns a copy of config with the monitor's timeouts.
func bounded(config *pgx.ConnConfig) *pgx.ConnConfig {
	config = config.Copy()
	if config.RuntimeParams == nil {
		config.RuntimeParams = map[string]string{}
	}
	config.RuntimeParams["statement_timeout"] = strconv.FormatInt(monitorTimeout.Milliseconds(), 10)
	config.RuntimeParams["lock_timeout"] = strconv.FormatInt(monitorTimeout.Milliseconds()*2/3, 10)
	return config
}

// EndFor closes the connection at once, like Abort, and makes Receive return why.
func (s *Stream) EndFor(why error) {
	s.mu.Lock()
	s.why = why
	s.mu.Unlock()
	s.Abort()
}

// closed is the last error of a stream that this side has ended.
func (s *Stream) closed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.why != nil {
		return s.why
	}
	return ErrClosed
}
