package machine

import (
	"strings"
	"testing"

	"colod/coordinator/config"
)

// The port of the guest agent must never keep a VM from starting.
func TestTakesAgentPort(t *testing.T) {
	for _, c := range []struct {
		agent, place, args string
		want               bool
	}{
		{want: true},
		{agent: "false"},
		{agent: "true"},
		{agent: "/run/agent.sock"},
		{place: "12.0", args: "-device virtio-serial -device virtserialport,name=com.redhat.spice.0,id=agent2", want: true},
		{args: `-device e1000,macaddr=1c:00:00:00:00:01,addr=0x1b -device {"driver":"VGA","addr":28}`, want: true},
		{place: "1c.0"},
		{args: "-device virtserialport,name=org.qemu.guest_agent.0"},
		{args: "-chardev null,id=agent"},
		{args: `-device {"driver":"virtio-serial","id":"agent-bus"}`},
		{args: "-device ioh3420,addr=1C.0,multifunction=on"},
		{args: "-device VGA,addr=0x1c"},
		{args: `-device {"driver":"VGA","addr":"0x1c"}`},
		{args: `-device {"driver":"VGA","addr":224}`},
		{args: "-readconfig /etc/devices.cfg"},
	} {
		p := &config.Pair{
			Network: config.Network{Tap: "vm0", MAC: "52:54:00:12:34:56", PCI: c.place},
			VM:      config.VM{Agent: c.agent, Args: strings.Fields(c.args)},
		}
		if got := TakesAgentPort(p); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}
