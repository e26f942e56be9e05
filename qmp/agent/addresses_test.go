package agent_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"colod/internal/test/must"
	"colod/qmp/agent"
	"colod/qmp/agent/agenttest"
)

// TestListAddresses: only what is an IP address is taken from the VM.
func TestListAddresses(t *testing.T) {
	c := agent.New(agenttest.Serve(t, func(string, json.RawMessage) (any, error) {
		return json.RawMessage(`[{"hardware-address": "52:54:00:AB:00:01", "ip-addresses":
			[{"ip-address": "192.0.2.10"}, {"ip-address": "<b>"}, {"ip-address": "fe80::1%6"}]}, {"name": "lo"}]`), nil
	}))
	defer c.Close()
	got, err := c.ListAddresses(t.Context())
	must.OK(t, err)
	if want := "map[52:54:00:ab:00:01:[192.0.2.10 fe80::1]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
