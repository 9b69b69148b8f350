package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

const (
	defaultBrokerPort = "9092"
	brokerHint        = "write host:port, such as kafka-1:9092 or [::1]:9092"
)

func (l *loader) checkBrokers() {
	const name = "kafka.brokers"
	brokers := l.cfg.Kafka.Brokers
	if l.bad[name] {
		return
	}
	if len(brokers) == 0 {
		if l.needs(NeedSink) && l.cfg.Sink == SinkKafka {
			l.failAt(name, "at least one broker is required", "set --brokers or WALPOST_BROKERS to host:port")
		}
		return
	}
	brokers = splitList(strings.Join(brokers, ",")) // an item can be a variable that holds several
	l.cfg.Kafka.Brokers = brokers
	protocol := ""
	for i, b := range brokers {
		if scheme, rest, ok := strings.Cut(b, "://"); ok {
			if scheme = strings.ToUpper(scheme); !slices.Contains(securityProtocols, scheme) {
				l.failAt(name, "a broker has an unknown prefix before ://", "write host:port, alone or after one of "+strings.Join(securityProtocols, "://, ")+"://")
				return
			}
			if protocol != "" && protocol != scheme {
				l.failAt(name, "the brokers mix "+protocol+":// and "+scheme+"://", "list the brokers of one listener")
				return
			}
			protocol, b = scheme, rest
		}
		address, bad := parseBroker(b)
		if bad != nil {
			l.failAt(name, bad.Text, bad.Hint())
			continue
		}
		brokers[i] = address
	}
	if len(brokers) == 0 {
		l.failAt(name, "the list is empty", "list at least one broker")
	} else if protocol != "" {
		l.applyProtocol(protocol)
	}
}

// securityProtocols are the prefixes that Kafka's listeners have.
var securityProtocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// applyProtocol turns TLS on if the brokers' prefix asks for it.
func (l *loader) applyProtocol(protocol string) {
	const name = "kafka.tls.enabled"
	k, secure := &l.cfg.Kafka, strings.HasSuffix(protocol, "SSL")
	switch {
	case l.bad[name] || k.TLS.Enabled == secure:
	case l.set(name):
		l.failAt(name, fmt.Sprintf("%t contradicts %s:// in %s", k.TLS.Enabled, protocol, l.place("kafka.brokers")), "remove one of the two")
	default:
		k.TLS.Enabled, l.cfg.origins[name] = secure, l.cfg.origins["kafka.brokers"]
	}
	if strings.HasPrefix(protocol, "SASL_") && !l.set("kafka.sasl.mechanism") {
		l.warn("the brokers are given as "+protocol+"://, but kafka.sasl.mechanism is not set", "set kafka.sasl.mechanism and its credentials")
	}
}

// parseBroker gives host:port. What may be a password is not quoted back.
func parseBroker(text string) (string, *Error) {
	if strings.ContainsAny(text, "@/ \t\r\n;\"'") {
		return "", newError("a broker address must contain only a host and a port", brokerHint+"; set credentials in kafka.sasl")
	}
	if addr, err := netip.ParseAddr(text); err == nil && addr.Is6() {
		return "", newError(quote(text)+" is an IPv6 address without brackets", "write ["+text+"]:"+defaultBrokerPort)
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port, err = net.SplitHostPort(text + ":" + defaultBrokerPort)
	}
	if err != nil || host == "" {
		return "", newError(quote(text)+" is not a broker address", brokerHint)
	}
	if strings.Contains(host, ":") {
		if _, err := netip.ParseAddr(host); err != nil {
			return "", newError(quote(text)+" is not a broker address", brokerHint)
		}
	}
	if !validPort(port, 1) {
		return "", newError(quote(text)+" has no port from 1 to 65535", brokerHint)
	}
	return net.JoinHostPort(host, port), nil
}

func validPort(s string, least uint64) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n >= least
}

// checkListen turns "off" into "". Port 0 is allowed: the system chooses one.
func (l *loader) checkListen() {
	listen := &l.cfg.Admin.Listen
	if *listen == "" || strings.EqualFold(*listen, "off") {
		*listen = ""
		return
	}
	if _, port, err := net.SplitHostPort(*listen); err != nil || !validPort(port, 0) {
		l.failAt("admin.listen", quote(*listen)+" is not a valid listen address", "write :8642, 127.0.0.1:8642 or off")
	}
}
