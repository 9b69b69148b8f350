package config

import (
	"strings"
	"testing"
)

func TestPropertiesAreMasked(t *testing.T) {
	t.Parallel()
	c := &Config{Debezium: Debezium{Properties: map[string]string{
		"value.converter.basic.auth.user.info":                    "key:hunter2",
		"value.converter.schema.registry.ssl.truststore.password": "hunter2",
		"value.converter.request.header.Authorization":            "Basic hunter2",
		"value.converter.schema.registry.url":                     "http://u:hunter2@registry",
		"table.include.list":                                      "public.outbox",
	}}}
	for _, s := range c.Settings() {
		if s.Name != "debezium.properties" {
			continue
		}
		said := s.Text() + string(encode(t, s))
		if strings.Contains(said, "hunter2") || strings.Count(said, "public.outbox") != 2 || strings.Count(said, "@registry") != 2 {
			t.Errorf("got %s", said)
		}
	}
}

func TestPasswordInsideAValue(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"jdbc:postgresql://h/d?user=u&password=hunter2": "jdbc:postgresql://h/d?user=u&password=" + Masked,
		"jdbc:sqlserver://h;PWD={hun;ter2};user=u":      "jdbc:sqlserver://h;PWD=" + Masked,
		"jdbc:oracle:thin:u/hunter2@h:1521:d":           "jdbc:oracle:thin:" + Masked + "@h:1521:d",
		"host=h sslpassword = 'hun ter2'":               "host=h sslpassword = " + Masked,
		`{"user": "u", "password": "hunter2"}`:          `{"user": "u", "password": ` + Masked,
		"http://u:hun@ter2@a,http://u:hun/ter2@b":       "http://" + Masked + "@a,http://" + Masked + "@b",
		"http://secrets:8081/?a=b":                      "http://secrets:8081/?a=b",
		"token:header:token":                            "token:header:token",
	} {
		if got := Mask(value, false); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
