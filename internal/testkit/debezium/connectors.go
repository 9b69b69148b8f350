package debezium

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// CreateConnector adds a connector to the running worker. It does not survive a restart.
func (p *Process) CreateConnector(ctx context.Context, name string, config map[string]string) error {
	body, err := json.Marshal(config)
	if err != nil {
		return err
	}
	return p.changeConnector(ctx, http.MethodPut, name+"/config", body)
}

// DeleteConnector stops a connector and leaves the worker running.
func (p *Process) DeleteConnector(ctx context.Context, name string) error {
	return p.changeConnector(ctx, http.MethodDelete, name, nil)
}

// RestartTask stops a connector's task and starts it again in the same worker.
func (p *Process) RestartTask(ctx context.Context, name string) error {
	return p.changeConnector(ctx, http.MethodPost, name+"/tasks/0/restart", nil)
}

func (p *Process) changeConnector(ctx context.Context, method, path string, body []byte) error {
	url := fmt.Sprintf("http://127.0.0.1:%d/connectors/%s", p.port.Number, path)
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return err
}
