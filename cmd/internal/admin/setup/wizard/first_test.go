package wizard

import (
	"context"
	"testing"

	"colod/coordinator/api"
)

// TestSetupOfConnectedHost: the command may be repeated for a host, but is no success for another
// one.
func TestSetupOfConnectedHost(t *testing.T) {
	usual := lookUpHost
	t.Cleanup(func() { lookUpHost = usual })
	lookUpHost = func(_ context.Context, host string) ([]string, error) {
		return map[string][]string{"second": {"192.0.2.2"}, "third": {"192.0.2.9"}}[host], nil
	}
	cl := &api.Cluster{Node: "a", Nodes: []api.ClusterNode{
		{Name: "a", Address: "192.0.2.1:7420", Up: true},
		{Name: "b", Address: "192.0.2.2:7420", Up: true},
		{Name: "lost", Address: "192.0.2.3:7420"},
	}}
	for destination, want := range map[string]bool{
		"b": true, "root@b.example.org": true, "192.0.2.2": true, "second": true, "c": false, "third": false, "lost": false, "a": false,
	} {
		if got := isConnected(t.Context(), cl, destination); got != want {
			t.Errorf("%s: %v", destination, got)
		}
	}
}
