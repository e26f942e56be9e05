package trial

import (
	"bufio"
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/qmp"
)

// TestOtherHost: another host decides neither what runs here nor what becomes of another VM.
func TestOtherHost(t *testing.T) {
	n := New(Options{
		Config: &config.Config{Node: "b", StateDir: t.TempDir()}, Log: zerolog.Nop(),
		VMs:  func() []config.Pair { return nil },
		Self: func() config.PairNode { return config.PairNode{Name: "b", Address: "192.0.2.2:7420"} },
		Partner: func(string) (config.PairNode, error) {
			return config.PairNode{Name: "a", Address: "192.0.2.1:7420"}, nil
		},
		GivesScreen: func(string) bool { return true },
	})
	g, err := n.describe(t.Context(), api.TrialRequest{ExtraMemory: 1 << 30})
	must.OK(t, err)
	got, err := n.decodeConfig(g)
	must.OK(t, err)
	if why := qmp.ExplainCostlyDisplay(got.VM.Args, got.VM.Screen, qmp.Version{Major: 10}); why != "" {
		t.Errorf("a new VM gets another display: %s", why)
	}
	g.Config = []byte(strings.NewReplacer(`"vm":{`, `"fencing":{"command":["/bin/false"]},"vm":{"qemu":"/bin/false","env":{"LD_PRELOAD":"x"},`, `"-device"`, `"-x"`).Replace(string(g.Config)))
	got, err = n.decodeConfig(g)
	must.OK(t, err)
	if got.VM.QEMU != "qemu-system-x86_64" || got.VM.Args != nil || got.VM.Env != nil || got.Fencing.Used() {
		t.Errorf("node b would run %+v, %+v", got.VM, got.Fencing)
	}
	if !got.VM.Screen || got.VM.Memory != 1280<<20 {
		t.Errorf("the VM has %s, and its screen is %v", got.VM.Memory, got.VM.Screen)
	}
	n.Config.Spare = config.Spare{QEMU: "/opt/qemu", Env: map[string]string{"A": "b"}}
	got, err = n.decodeConfig(g)
	must.OK(t, err)
	if got.VM.QEMU != "/opt/qemu" || len(got.VM.Env) != 1 || got.VM.Env["A"] != "b" {
		t.Errorf("node b has a QEMU for other nodes' guests, and would run %+v", got.VM)
	}
	n.VMs = func() []config.Pair {
		return []config.Pair{{VM: config.VM{QEMU: "/usr/local/qemu"}, Network: config.Network{Bridge: "br7"}}}
	}
	got, err = n.decodeConfig(g)
	must.OK(t, err)
	if got.VM.QEMU != "/usr/local/qemu" || got.Network.Bridge != "br7" {
		t.Errorf("a reload has given node b a pair, and it would run %+v at %s", got.VM, got.Network.Bridge)
	}
	g.Name = "g"
	ask := func(do string) error {
		line, err := json.Marshal(question{Do: do, VM: g})
		must.OK(t, err)
		_, err = n.answer(t.Context(), "a", bufio.NewReader(bytes.NewReader(append(line, '\n'))))
		return err
	}
	if err := ask(doBegin); err == nil || !strings.Contains(err.Error(), "not the name of a trial") {
		t.Errorf("a trial with another guest's name: %v", err)
	}
	if err := ask(doKill); err == nil {
		t.Error("another guest was killed")
	}
}
