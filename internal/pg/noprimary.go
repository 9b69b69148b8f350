package pg

import (
	"errors"
	"slices"

	"github.com/jackc/pgerrcode"
)

// IsNoPrimary reports whether a connection could not be opened because every server is down, starting,
// stopping or a standby, as during a failover. It is false if a login was refused, and for a connection
// that broke later.
func IsNoPrimary(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && (e.Kind == ErrNoPrimary || IsNoPrimary(e.Err))
}

// loginRefused reports whether a running server or the token service turned a connection attempt down.
func loginRefused(err error) bool {
	if SQLState(err) == "" || IsShutdown(err) {
		return errors.Is(err, errNoToken)
	}
	return true
}

func anyLoginRefused(list []found) bool {
	return slices.ContainsFunc(list, func(f found) bool { return loginRefused(f.err) })
}

// IsShutdown says whether the server ended the session, or refuses a new one,
// because it stops or has just started. A single session that an administrator
// ended looks the same.
func IsShutdown(err error) bool {
	state := SQLState(err)
	return state == pgerrcode.AdminShutdown || state == pgerrcode.CrashShutdown || state == pgerrcode.CannotConnectNow
}
