package surface

import (
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/token"
	"net/http"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/surface"
)

// TestRoutesAreKept requests every path that the handler's source names. It also keeps the fields of the
// probes that answer with a map.
func TestRoutesAreKept(t *testing.T) {
	t.Parallel()
	server, err := admin.New(admin.Options{
		Listen: "127.0.0.1:0", Metrics: metrics.New(metrics.Options{}),
		Snapshot: func() health.Snapshot { return health.Snapshot{Ready: true} }, Live: func() error { return nil },
	})
	must.OK(t, err)
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	go func() { stopped <- server.Run(ctx) }()
	defer func() { stop(); must.OK(t, <-stopped) }()

	var entries []string
	load(t).inspect("internal/observe/admin", func(function string, n ast.Node) {
		literal, ok := n.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING || function != "Server.Handler" {
			return
		}
		route := strings.TrimPrefix(strings.Trim(literal.Value, `"`), "GET ")
		if !strings.HasPrefix(route, "/") || route == "/" {
			return
		}
		response, err := http.Get("http://" + server.Addr() + route)
		must.OK(t, err)
		defer func() { must.OK(t, response.Body.Close()) }()
		entries = append(entries, fmt.Sprint(route, " ", response.StatusCode))
		if _, byType := typed[route]; !byType && response.Header.Get("Content-Type") == "application/json" {
			var body any
			must.OK(t, json.NewDecoder(response.Body).Decode(&body))
			entries = append(entries, fields(route+" ", body)...)
		}
	})
	surface.Keep(t, "testdata/routes.txt", entries, *update)
}

func fields(path string, value any) (list []string) {
	switch value := value.(type) {
	case map[string]any:
		for name, member := range value {
			list = append(list, fields(path+"."+name, member)...)
		}
	case []any:
		for _, element := range value {
			list = append(list, fields(path+"[]", element)...)
		}
	default:
		return []string{path}
	}
	return list
}
