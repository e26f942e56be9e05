package driver

import "colod/qmp/agent"

// standsStill says why the guest does not run, and its agent with it; "" if it runs. A checkpoint's pause does not count.
func (d *Driver) standsStill() string {
	switch v, _ := d.views.pair.ask(); {
	case v.halted != "":
		return v.halted
	case v.paused:
		return "the VM is paused"
	}
	return ""
}

// Agent is the way to the agent of the guest that clients reach; nil if that guest does not run here or has none.
func (d *Driver) Agent() *agent.Client {
	if h := d.vm.Load(); h != nil && d.speaking.Load() {
		return h.agent
	}
	return nil
}
