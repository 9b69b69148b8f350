package kafkaserver

import (
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/proxy"
)

// separateController is the controller of Options.SeparateController. Each broker has its own listener
// there, because a broker that is given a proxy's address also learns the address that its listener advertises.
type separateController struct {
	node  *broker
	links []*proxy.Proxy // by broker
}

func linkListener(b *broker) listener { return listener(fmt.Sprint("LINK", b.id)) }

// ControllerLink returns the proxy through which a broker reaches the separate controller.
func (c *Cluster) ControllerLink(i int) *proxy.Proxy { return c.controller.links[i] }

// addController creates the separate controller and its links, without starting it.
func (c *Cluster) addController(jvm []string) error {
	if c.install.zooKeeper || c.opts.SASL || c.opts.TLS || c.opts.Proxied {
		return errors.New("a separate controller needs KRaft, and plain listeners without proxies")
	}
	node, err := c.newBroker(len(c.brokers), jvm)
	if err != nil {
		return err
	}
	c.controller = &separateController{node: node}
	for _, b := range c.brokers {
		port, err := proc.ReservePort()
		if err != nil {
			return err
		}
		node.ports[linkListener(b)] = port
		link, err := proxy.New(node.addr(linkListener(b)))
		if err != nil {
			return err
		}
		c.controller.links = append(c.controller.links, link)
	}
	return nil
}

// nodes returns the brokers and the separate controller, if there is one.
func (c *Cluster) nodes() []*broker {
	nodes := append([]*broker{}, c.brokers...)
	if c.controller != nil {
		nodes = append(nodes, c.controller.node)
	}
	return nodes
}

// separateRoles changes the properties of a combined node to those of a broker or of the controller.
func (c *Cluster) separateRoles(p map[string]string, b *broker) {
	node := c.controller.node
	var names, listeners, advertised []string
	for i, other := range c.brokers {
		name := linkListener(other)
		names = append(names, string(name))
		listeners = append(listeners, fmt.Sprintf("%s://%s", name, node.addr(name)))
		advertised = append(advertised, fmt.Sprintf("%s://%s", name, c.ControllerLink(i).Addr()))
		p["listener.security.protocol.map"] += fmt.Sprintf(",%s:%s", name, plaintext)
	}
	if b == node {
		maps.Copy(p, map[string]string{
			"process.roles":             "controller",
			"controller.quorum.voters":  fmt.Sprintf("%d@%s", node.id, node.addr(linkListener(c.brokers[0]))),
			"controller.listener.names": strings.Join(names, ","),
			"listeners":                 strings.Join(listeners, ","),
			"advertised.listeners":      strings.Join(advertised, ","),
		})
		return
	}
	maps.Copy(p, map[string]string{
		"process.roles":             "broker",
		"controller.quorum.voters":  fmt.Sprintf("%d@%s", node.id, c.ControllerLink(b.id-1).Addr()),
		"controller.listener.names": string(linkListener(b)),
		"listeners":                 p["advertised.listeners"],
	})
}
