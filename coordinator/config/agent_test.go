package config

import (
	"slices"
	"strings"
	"testing"
)

// TestAgent: the key takes a yes as people write it, and the path of a socket as before.
func TestAgent(t *testing.T) {
	warned := func(c *Config, what string) bool {
		return slices.ContainsFunc(c.Warnings, func(p Problem) bool { return strings.HasSuffix(p.Key, "vm.agent") && strings.Contains(p.What, what) })
	}
	for _, c := range []struct {
		value, want, socket string
		own                 bool
	}{
		{"true", "true", "", true},
		{"True", "true", "", true},
		{"yes", "true", "", true},
		{"false", "false", "", false},
		{"no", "false", "", false},
		{`""`, "", "", false},
		{"/run/web1/agent.sock", "/run/web1/agent.sock", "/run/web1/agent.sock", false},
	} {
		cfg, err := Parse("x.yaml", []byte(strings.Replace(good, "vm: {", "vm: {agent: "+c.value+", ", 1)))
		if err != nil {
			t.Errorf("%s: %v", c.value, err)
			continue
		}
		vm := &cfg.Pairs[0].VM
		if vm.Agent != c.want || vm.OwnAgent() != c.own || vm.AgentSocket() != c.socket || warned(cfg, "") {
			t.Errorf("%s: agent %q, own %t, socket %q, warnings %v", c.value, vm.Agent, vm.OwnAgent(), vm.AgentSocket(), cfg.Warnings)
		}
	}
	cfg, err := Parse("x.yaml", []byte(strings.Replace(good, "vm: {", "vm: {agent: maybe, ", 1)))
	if err != nil || !warned(cfg, `"maybe" is neither true nor the path of a socket`) {
		t.Errorf("maybe: %v", err)
	}
	twice := strings.Replace(good, "vm: {", "vm: {agent: true, ", 1)
	twice = strings.Replace(twice, "args: [", "args: [-device, 'virtserialport,name=org.qemu.guest_agent.0', ", 1)
	if _, err := Parse("x.yaml", []byte(twice)); err == nil || !strings.Contains(err.Error(), "pairs[0].vm.args[1]: colod makes the guest agent's port itself") {
		t.Errorf("two ports: %v", err)
	}
}
