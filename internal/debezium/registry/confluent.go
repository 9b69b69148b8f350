package registry

import (
	"encoding/json"
	"net/http"
	"net/url"
)

// confluent speaks the API of Confluent's registry, which Redpanda, Karapace and
// Apicurio have as well.
type confluent struct {
	client
	register      bool
	usesLatest    bool
	normalize     bool
	propagateTags bool
	rules         ruleOptions
}

type version struct {
	ID     int64   `json:"id"`
	Schema string  `json:"schema"`
	Rules  ruleSet `json:"ruleSet"`
}

func (c *confluent) id(at subject, kind, text string) (int64, error) {
	if err := c.checkSubject(at); err != nil {
		return 0, err
	}
	path := "subjects/" + url.PathEscape(at.name)
	if c.register {
		path += "/versions"
	}
	if c.normalize {
		path += "?normalize=true"
	}
	in := map[string]any{"schema": text}
	if kind != "AVRO" {
		in["schemaType"] = kind
	}
	if c.register && c.propagateTags {
		in["propagateSchemaTags"] = true
	}
	question, err := json.Marshal(in)
	if err != nil {
		return 0, err
	}
	var found version
	_, err = c.ask(http.MethodPost, path, string(question), &found, "Content-Type", "application/vnd.schemaregistry.v1+json")
	if err == nil {
		err = c.checkVersion(at, &found, c.register || found.Schema == "")
	}
	return found.ID, err
}

func (c *confluent) latest(at subject) (id int64, text string, err error) {
	var found version
	_, err = c.ask(http.MethodGet, "subjects/"+url.PathEscape(at.name)+"/versions/latest", "", &found)
	if err == nil {
		err = c.checkVersion(at, &found, found.Schema == "")
	}
	if err == nil {
		err = c.checkSubject(at)
	}
	return found.ID, found.Schema, err
}
