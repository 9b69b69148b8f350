package pg

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// grace is how long a primary that has answered waits for the other addresses.
// Most of them are there and answer as fast; a dead one may not hold up a start.
const grace = time.Second

// target is one address of a DSN.
type target struct {
	address string
	config  *pgx.ConnConfig // leads there and nowhere else
}

// targets resolves the hosts of a DSN. A name may stand for several servers.
func targets(ctx context.Context, cfg *pgx.ConnConfig) []target {
	entries := append([]*pgconn.FallbackConfig{{Host: cfg.Host, Port: cfg.Port, TLSConfig: cfg.TLSConfig}}, cfg.Fallbacks...)
	var list []target
	for len(entries) > 0 {
		host, port := entries[0].Host, entries[0].Port
		// sslmode=prefer and allow have two entries for a host.
		var own, others []*pgconn.FallbackConfig
		for _, e := range entries {
			if e.Host == host && e.Port == port {
				own = append(own, e)
			} else {
				others = append(others, e)
			}
		}
		entries = others
		one := cfg.Copy()
		one.Host, one.Port, one.TLSConfig, one.Fallbacks = host, port, own[0].TLSConfig, own[1:]
		ips := resolve(ctx, cfg, host)
		if len(ips) < 2 {
			list = append(list, target{address(host, port), one})
			continue
		}
		for _, ip := range ips {
			to := one.Copy()
			to.LookupFunc = func(context.Context, string) ([]string, error) { return []string{ip}, nil }
			list = append(list, target{address(ip, port), to})
		}
	}
	return list
}

// resolve gives the addresses of a name that stands for several. The names of
// the machine itself stand for one server.
func resolve(ctx context.Context, cfg *pgx.ConnConfig, host string) []string {
	if _, err := netip.ParseAddr(host); err == nil || host == "" || host[0] == '/' || cfg.LookupFunc == nil {
		return nil
	}
	ips, err := cfg.LookupFunc(ctx, host)
	if err != nil {
		return nil // the connection says it
	}
	ips = slices.Compact(slices.Sorted(slices.Values(ips)))
	if !slices.ContainsFunc(ips, func(ip string) bool { return !net.ParseIP(ip).IsLoopback() }) {
		return nil
	}
	return ips
}

// survey looks at all targets side by side. Those that have not answered when
// enough did, and the grace is over, count as not reached.
func survey(ctx context.Context, list []target, application, slot string, enough func(*Server) bool) []found {
	type answer struct {
		i int
		found
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(list)) // room for all: late ones are not waited for
	result := make([]found, len(list))
	for i, t := range list {
		result[i] = found{target: t, err: context.DeadlineExceeded}
		go func() { answers <- answer{i, look(ctx, t, application, slot)} }()
	}
	late := time.NewTimer(grace)
	late.Stop()
	defer late.Stop()
	waits := true
	for range list {
		select {
		case a := <-answers:
			result[a.i] = a.found
			if waits && a.err == nil && enough(a.server) {
				waits = false
				late.Reset(grace)
			}
		case <-late.C:
			return result
		}
	}
	return result
}

// slotSQL does not count a slot that a standby only keeps for a failover.
const slotSQL = `select coalesce(max(case when wal_status = 'lost' then 1 when active then 3 else 2 end), 0)::text, coalesce(max(confirmed_flush_lsn - '0/0'), 0)::text
  from pg_replication_slots s where slot_name = %s and slot_type = 'logical' and not coalesce((to_jsonb(s) ->> 'synced')::boolean, false)`

// look asks one address which server is there, and whether target_session_attrs wants it.
func look(ctx context.Context, t target, application, slot string) found {
	f := found{target: t}
	cfg := Expiring(t.config)
	wanted := cfg.ValidateConnect
	cfg.ValidateConnect = nil
	prepare(&cfg.Config, application, IsPooled(cfg))
	ctx, cancel := context.WithTimeout(ctx, cfg.ConnectTimeout)
	defer cancel()
	conn, _, err := open(ctx, &cfg.Config, pgconn.ConnectConfig) // its answers are short
	if err != nil {
		f.err = err
		return f
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = conn.Close(closing)
	}()
	s, err := Identify(ctx, conn)
	if err == nil && s == nil {
		s = &Server{}
	}
	if err == nil {
		s.Address = t.address
		err = s.control(ctx, conn)
	}
	if err != nil {
		f.err = err
		return f
	}
	f.server = s
	if wanted != nil {
		if slot != "" {
			row, err := ask(ctx, conn, fmt.Sprintf(slotSQL, QuoteLiteral(slot)), 2)
			if err != nil {
				return found{target: t, err: err}
			}
			if row != nil {
				has, _ := strconv.Atoi(string(row[0]))
				f.slot = holding(has)
				f.at, _ = strconv.ParseUint(string(row[1]), 10, 64)
			}
		}
		f.err = wanted(ctx, conn)
		if _, f.second = errors.AsType[*pgconn.NotPreferredError](f.err); f.second {
			f.err = nil
		}
	}
	return f
}

// unreachable says why none of the targets can be used, as one connection to all of
// them would.
func unreachable(list []found, cfg *pgx.ConnConfig) error {
	errs := make([]error, len(list))
	for i := range list {
		errs[i] = list[i].err
		if ce, ok := errors.AsType[*pgconn.ConnectError](errs[i]); ok {
			errs[i] = ce.Unwrap()
		}
	}
	err := describeConnect(errors.Join(errs...), &cfg.Config, IsPooled(cfg))
	if err.Kind == ErrNoPrimary && anyLoginRefused(list) {
		err.Kind = nil
	}
	return err
}
