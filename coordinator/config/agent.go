package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"colod/internal/util/usertext"
	"colod/qmp/agent"
)

// The guest agent is QEMU's program inside the VM. The key vm.agent is true if colod makes the
// agent's port, a socket's path if vm.args make the port, and false or empty if the VM has no
// agent.

// OwnAgent reports whether colod makes the port of the guest agent.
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

// completeAgent reduces the spellings of true and false to the one form that other hosts know.
func (vm *VM) completeAgent() {
	switch {
	case vm.OwnAgent():
		vm.Agent = "true"
	case vm.noAgent():
		vm.Agent = ""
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
