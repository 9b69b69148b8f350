// Package admin serves the probes, the metrics and the status of a running
// instance over HTTP.
//
// Everything but the status page is answered from the relay's snapshot, so no probe waits for
// PostgreSQL or Kafka. /livez says only whether the loops turn: restarting the
// process mends nothing that happens outside it. /readyz tells the truth, with
// the reason. The probes and metrics name no event, no aggregate and no error
// text of a server beyond the reason; /status.json and the page do, and are served
// to this machine only, as are detail and hint in /readyz: through a socket that no
// network leads to, or where the port is one of the loopback address.
package admin
