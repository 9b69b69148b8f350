package client

// Ref gives internal packages the Client of sink.Kafka without adding a name to the sink's API. The sink embeds Ref
// under an unexported alias, and callers use Of.
type Ref struct{ client *Client }

// Ref returns a reference to c.
func (c *Client) Ref() Ref { return Ref{c} }

func (r Ref) referenced() *Client { return r.client }

// Of returns the Client of a value that embeds Ref.
func Of(owner interface{ referenced() *Client }) *Client { return owner.referenced() }
