package driver

import "colod/qmp/agent"

// This file gives access to the guest agent: the program inside the VM that runs commands, freezes
// file systems and sets the clock for colod. d.speaking says that this host has the primary.

// explainPause returns why the VM, and so its guest agent, does not run, or "" if it runs. The
// pause of a checkpoint does not count.
func (d *Driver) explainPause() string {
	switch v, _ := d.views.vm.ask(); {
	case v.halted != "":
		return v.halted
	case v.paused:
		return "the VM is paused"
	}
	return ""
}

// Agent returns the client of the primary's guest agent. It returns nil if the primary does not run
// on this host, or if the VM has no guest agent.
func (d *Driver) Agent() *agent.Client {
	if h := d.qemu.Load(); h != nil && d.speaking.Load() {
		return h.agent
	}
	return nil
}
