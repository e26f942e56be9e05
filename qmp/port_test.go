package qmp

import (
	"slices"
	"testing"

	"colod/internal/hardware"
)

// The port that no setting asks for follows all other devices, and a copy can tell it from the port
// that each host makes from the configuration.
func TestDefaultAgentPort(t *testing.T) {
	c := QEMUConfig{Name: "x", Accel: TCG, Machine: "pc", RunDir: "/run/x", Screen: true, Crashes: true, Args: []string{"-device", "virtio-serial"}}
	without := c.args(false)
	c.Traits.AgentPort = true
	with := c.args(false)
	if !slices.Equal(with[:len(without)], without) || !hardware.ReadTraits(with).AgentPort || hardware.ReadTraits(without).AgentPort {
		t.Errorf("with the port: %q", with)
	}
	c.Agent = true
	if own := c.args(false); len(own) != len(with) || hardware.ReadTraits(own).AgentPort {
		t.Errorf("with the configuration's port: %q", own)
	}
}
