package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"colod/internal/util/usertext"
	"colod/qmp/agent"
)

// The guest agent is QEMU's program inside the VM. The key vm.agent is empty if the VM may run
// an agent, true if it must, a socket's path if vm.args make the agent's port, and false if the VM
// gets no port. With the empty value, the port is a trait of the machine (hardware.Traits).

// OwnAgent reports whether the configuration demands a guest agent, behind a port that colod makes.
func (vm *VM) OwnAgent() bool {
	on, _ := usertext.ParseBool(vm.Agent) // a path counts as false
	return on
}

func (vm *VM) noAgent() bool {
	on, err := usertext.ParseBool(vm.Agent)
	return vm.Agent == "" || err == nil && !on
}

// AgentSocket returns the socket of a guest agent whose port is made by vm.args, or "" if there is
// none.
func (vm *VM) AgentSocket() string {
	if vm.OwnAgent() || vm.noAgent() {
		return ""
	}
	return vm.Agent
}

// completeAgent reduces the spellings of true and false to one form each.
func (vm *VM) completeAgent() {
	switch {
	case vm.OwnAgent():
		vm.Agent = "true"
	case vm.noAgent() && vm.Agent != "":
		vm.Agent = "false"
	}
}

func (ck checker) agent(vm *VM, key string) {
	if path := vm.AgentSocket(); path != "" && !filepath.IsAbs(path) {
		ck.warn(key+".agent", fmt.Sprintf("%q is neither true nor the path of a socket", path), "write true")
	}
	if !vm.OwnAgent() {
		return
	}
	for i, arg := range vm.Args {
		if strings.Contains(arg, agent.Port) {
			ck.bad(fmt.Sprintf("%s.args[%d]", key, i), "colod makes the guest agent's port itself, because agent is true", "remove this item and those that belong to it")
		}
	}
}

// agentSchema returns the JSON schema of vm.agent, for editors.
func agentSchema() map[string]any {
	return map[string]any{"anyOf": []any{map[string]any{"type": "boolean"}, map[string]any{"type": "string", "pattern": "^(|/.*)$"}}}
}
