package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestTransportStaysWhileBrokersAnswer: another one would end the logins that are under way.
func TestTransportStaysWhileBrokersAnswer(t *testing.T) {
	t.Parallel()
	for delay, stays := range map[time.Duration]bool{3 * time.Second: true, 6 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			ours, broker := net.Pipe()
			defer func() { _ = ours.Close() }()
			c, err := New(Options{Brokers: []string{"broker:9092"}, RequestTimeout: 10 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			c.conns.dial = func(context.Context, string, string) (net.Conn, error) { return ours, nil }
			c.conns.reconnect(c.Bootstrap())
			first := c.conns.current.Load()
			conn, _ := first.Dial(t.Context(), "tcp", "broker:9092")
			defer time.AfterFunc(delay, func() { _, _ = broker.Write([]byte{0}) }).Stop()
			_ = conn.SetDeadline(time.Now().Add(first.DialTimeout))
			_, _ = conn.Read(make([]byte, 1))
			if c.SetConnectTimeout(20 * time.Second); (c.conns.current.Load() == first) != stays {
				t.Errorf("a response after %s: the transport stays: %t", delay, !stays)
			}
			<-time.After(time.Minute)
			if c.SetConnectTimeout(40 * time.Second); c.conns.current.Load() == first {
				t.Error("the transport stays, and no broker has sent anything for a minute")
			}
		})
	}
}
