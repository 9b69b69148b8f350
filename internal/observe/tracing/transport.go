package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
)

// maxResponseBytes bounds the headers of a response, and the part of its body that is read.
const maxResponseBytes = 64 << 10

func (s *settings) newClient(readFile func(string) ([]byte, error)) (*http.Client, error) {
	tlsConfig, err := s.tls.ClientConfig(readFile)
	if err != nil {
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CERTIFICATE: %w", err)
	}
	transport := &http.Transport{TLSClientConfig: tlsConfig, Proxy: http.ProxyFromEnvironment, MaxResponseHeaderBytes: maxResponseBytes}
	if s.grpc { // a unary call is one HTTP/2 request
		transport.Protocols = new(http.Protocols)
		transport.Protocols.SetHTTP2(true)
		transport.Protocols.SetUnencryptedHTTP2(true)
		if s.endpoint.Scheme == "http" {
			transport.Proxy = nil // a forward proxy does not pass on cleartext HTTP/2
		}
	}
	return &http.Client{
		Transport: transport, Timeout: s.requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the headers can hold a secret
	}, nil
}

// frame turns a protobuf message into a request body.
func (s *settings) frame(body []byte) []byte {
	var compressed byte
	if s.gzip {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(body) // writing to a buffer cannot fail
		_ = w.Close()
		body, compressed = packed.Bytes(), 1
	}
	if s.grpc {
		return append(binary.BigEndian.AppendUint32([]byte{compressed}, uint32(len(body))), body...)
	}
	return body
}

func (e *Exporter) post(ctx context.Context, body []byte) outcome {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, e.endpoint.String(), bytes.NewReader(body))
	if err != nil {
		return outcome{err: err}
	}
	request.Header = e.headers.Clone()
	contentType, encodingHeader := "application/x-protobuf", "Content-Encoding"
	if e.grpc {
		contentType, encodingHeader = "application/grpc", "Grpc-Encoding"
		request.Header.Set("Te", "trailers")
	}
	request.Header.Set("Content-Type", contentType)
	if e.gzip {
		request.Header.Set(encodingHeader, "gzip")
	}
	response, err := e.client.Do(request)
	if err != nil {
		e.client.CloseIdleConnections()                          // an HTTP/2 connection would outlive a timeout
		return outcome{err: errors.Unwrap(err), retryable: true} // without the URL, which can hold a secret
	}
	defer func() { _ = response.Body.Close() }()
	return e.readResponse(response)
}
