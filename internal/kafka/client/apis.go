package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/apiversions"
)

// APIs are the requests that a broker supports, with their versions.
type APIs []apiversions.ApiKeyResponse

// Has reports whether the broker supports any version of a request.
func (a APIs) Has(key protocol.ApiKey) bool {
	return slices.ContainsFunc(a, func(api apiversions.ApiKeyResponse) bool { return api.ApiKey == int16(key) })
}

// hasVersion reports whether the broker supports this version of a request.
func (a APIs) hasVersion(key protocol.ApiKey, version int16) bool {
	return slices.ContainsFunc(a, func(api apiversions.ApiKeyResponse) bool {
		return api.ApiKey == int16(key) && api.MinVersion <= version && version <= api.MaxVersion
	})
}

// APIs returns those of one of the cluster's brokers.
func (c *Client) APIs(ctx context.Context) (APIs, error) {
	if apis := c.conns.warmResults().apis; apis != nil {
		return apis, nil
	}
	message, err := uncached{c.conns}.RoundTrip(ctx, nil, &apiversions.Request{})
	if err != nil {
		return nil, fmt.Errorf("API versions: %w", err)
	}
	response := message.(*apiversions.Response)
	return response.ApiKeys, codeError(response.ErrorCode)
}
