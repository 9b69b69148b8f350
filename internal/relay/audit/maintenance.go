package audit

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// maintenanceInterval is how often the announcement is read while there is none. An existing one is read at each
// call, because its end must be known when PostgreSQL is killed.
const maintenanceInterval = 5 * time.Second

// Maintenance follows the planned work that an operator has announced. It is only shown, and changes nothing that the
// relay does. While PostgreSQL is down, which may be that work, the last announcement applies until its end.
type Maintenance struct {
	Store interface {
		Maintenance(context.Context) (*checkpoint.Maintenance, error)
	}
	IdleInterval time.Duration // the least time between two reads while nothing is announced
	Log          *zap.Logger

	mu        sync.Mutex
	announced *checkpoint.Maintenance
	until     time.Time // by the local clock
	readAt    time.Time
}

// Refresh reads the announcement if that is due.
func (m *Maintenance) Refresh(ctx context.Context, now time.Time) {
	before := m.announced // only this method writes it
	if before == nil && now.Sub(m.readAt) < max(maintenanceInterval, m.IdleInterval) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	found, err := m.Store.Maintenance(ctx)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		m.Log.Debug("cannot read the maintenance window", zap.Error(err))
		return
	}
	m.mu.Lock()
	m.announced, m.readAt = found, now
	if found != nil {
		m.until = now.Add(found.Left)
	}
	m.mu.Unlock()
	switch {
	case found != nil && (before == nil || !before.Until.Equal(found.Until)):
		m.Log.Info("maintenance announced", zap.Time("until", found.Until), zap.String("reason", found.Reason), zap.String("by", found.By))
	case found == nil && before != nil:
		m.Log.Info("maintenance has ended")
	}
}

// At returns the announcement that applies at a time, or nil. known is false until one read has succeeded. It is safe
// for concurrent use.
func (m *Maintenance) At(now time.Time) (announced *checkpoint.Maintenance, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Before(m.until) {
		announced = m.announced
	}
	return announced, !m.readAt.IsZero()
}
