package pg

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Standby is a server that a DSN names beside the primary.
type Standby struct {
	Address string
	Config  *pgx.ConnConfig // leads there and nowhere else
	Err     error           // it did not answer
}

// Standbys are the servers of a DSN that are in recovery, or do not answer.
func Standbys(ctx context.Context, cfg *pgx.ConnConfig, application string) (list []Standby) {
	all := targets(ctx, cfg)
	if len(all) < 2 {
		return nil
	}
	for _, f := range survey(ctx, all, application, "", func(*Server) bool { return false }) {
		if f.server != nil && !f.server.InRecovery {
			continue
		}
		s := Standby{Address: f.target.address, Config: f.target.config.Copy()}
		s.Config.ValidateConnect = nil
		if f.server == nil {
			s.Err = f.err
		}
		list = append(list, s)
	}
	return list
}

// OtherHolders are the servers that have the slot, too, beside the one that is read where the DSN asks
// for a standby.
func OtherHolders(ctx context.Context, cfg *pgx.ConnConfig, slot, application string) []string {
	return otherHolders(survey(ctx, targets(ctx, cfg), application, slot, func(*Server) bool { return false }))
}

func otherHolders(all []found) (addresses []string) {
	read := holder(all)
	if read == nil { // a standby can report its slot and then fail, as when the survey is cancelled
		return nil
	}
	for i := range all {
		if f := &all[i]; f.slot != absent && !f.server.same(read.server) {
			addresses = append(addresses, f.target.address)
		}
	}
	return addresses
}
