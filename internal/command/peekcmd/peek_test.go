package peekcmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rows"
)

func TestRegistryOutageIsNoQuarantine(t *testing.T) {
	t.Parallel()
	got, err := new(peeking).waitsFor(t.Context(), &rows.Coming{Err: &event.Reject{Err: errors.New("401 Unauthorized"), Passing: true}})
	if err != nil || !strings.HasPrefix(got, "the schema registry: ") {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestStalledByOneTopic(t *testing.T) {
	t.Parallel()
	ofTopic := diagnose.Hold{Topic: new("orders"), Detail: new("the topic does not exist")}
	ofCluster := diagnose.Hold{Detail: new("no broker answers")}
	for name, c := range map[string]struct {
		relay admin.Status
		want  bool
	}{
		"a topic":                       {admin.Status{Detail: ofTopic.Detail, Holds: []diagnose.Hold{ofCluster, ofTopic}}, true},
		"the cluster, and also a topic": {admin.Status{Detail: ofCluster.Detail, Holds: []diagnose.Hold{ofCluster, ofTopic}}, false},
		"PostgreSQL, and also a topic":  {admin.Status{Detail: new("no message from PostgreSQL"), Holds: []diagnose.Hold{ofTopic}}, false},
		"no detail":                     {admin.Status{Holds: []diagnose.Hold{{Topic: new("orders")}}}, false},
	} {
		if got := stalledByOneTopic(&c.relay); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
