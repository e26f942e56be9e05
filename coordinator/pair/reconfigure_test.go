package pair

import (
	"strings"
	"testing"

	"colod/coordinator/witness"
)

// The next attempt to protect the VM may be a minute away.
func TestReasonNamesNoRemovedHost(t *testing.T) {
	cfg := Config{VM: "g", Self: "b", Peers: []string{"a"}, AutoProtect: true}
	m := New(cfg)
	m.Step(Start{Boot: 1})
	m.Step(QEMUFound{Op: m.qemu.finding})
	m.state, m.role, m.owner.Record = Unprotected, Primary, witness.Record{VM: "g", Generation: 3, Primary: "b"}
	m.retryChoiceLater(m.peers.explainNoneReady())
	if !strings.Contains(m.Reason(), "host a") {
		t.Fatal(m.Reason())
	}
	cfg.Peers = nil
	m.Step(Reconfigured(cfg))
	if strings.Contains(m.Reason(), "host a") {
		t.Error(m.Reason())
	}
}
