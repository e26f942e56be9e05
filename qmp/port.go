package qmp

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/hardware"
	"colod/internal/util/lazyre"
	"colod/qmp/agent"
)

// This file gives a VM the virtio-serial port through which colod talks to the QEMU guest agent
// (package agent), and finds the unix socket behind that port.

const (
	agentBackend = "agent" // the ID of the port's backend, by which colod finds the socket of an adopted QEMU
	agentSlot    = "0x1c"  // on the PCI bus, far from the slots that QEMU gives to network cards and disks
)

// AgentArgs are QEMU's arguments for the port of the guest agent, whose socket is at path.
//
// packed=on: a secondary loads checkpoints into a device that its own copy of the VM has used. Of
// an ordinary queue QEMU then keeps what it had read of the old queue's index, unless the
// checkpoint has the queue set up (virtio_load in hw/virtio/virtio.c). After a reboot that is not
// so for the seconds until the guest loads the driver. Its first use of the new queue finds entries
// that are not there ("zero sized buffers are not allowed"), the device is dead, and the guest's
// kernel hangs in the next write to it. The state of a packed queue is in the checkpoint as a
// whole. Linux uses packed queues since 5.0.
//
// QEMU has this fault before 11.1. SCSI controllers get packed queues too. Network cards and
// virtio-blk disks keep ordinary queues, because packed ones would change the hardware of existing
// VMs. Package qemucheck also resets the secondary after a reboot, or when a device is broken. A
// reset in every checkpoint was rejected: it must come before the state, so the VM would boot on
// the secondary if the primary were lost in that checkpoint.
//
// use-disabled-flag=off is there for the reason that [QEMUConfig.NICArgs] gives.
func AgentArgs(path string) []string { return formatAgentArgs(path, "packed=on") }

func formatAgentArgs(path, queues string) []string {
	return []string{
		"-chardev", "socket,id=" + agentBackend + ",path=" + path + ",server=on,wait=off",
		"-device", "virtio-serial-pci,id=" + agentBackend + "-bus,addr=" + agentSlot + ",max_ports=2,use-disabled-flag=off," + queues,
		"-device", "virtserialport,bus=" + agentBackend + "-bus.0,nr=1,chardev=" + agentBackend + ",name=" + agent.Port,
	}
}

// defaultAgentArgs make the port of [hardware.Traits.AgentPort]. They follow all other devices, so
// that none of the administrator's serial ports lands on the bus of this port.
//
// This port is a legacy virtio device. Of a modern virtio device, QEMU saves all 1,024 possible
// queues in each checkpoint, which nearly doubles the shortest pause. A legacy device has no packed
// queues, so it relies on the secondary's reset after a reboot, as network cards and disks do
// (package qemucheck).
func (c *QEMUConfig) defaultAgentArgs() []string {
	if c.Agent || !c.Traits.AgentPort {
		return nil
	}
	a := formatAgentArgs(c.socket(FileAgent), "disable-modern=on,disable-legacy=off")
	a[len(a)-1] += hardware.AgentPortID
	return a
}

// takesAgentsPlace matches an argument that uses the name, an ID or the PCI slot of the agent's
// port, as NAME=VALUE or in JSON, where a bare number is slot*8+function. What -readconfig makes is
// not known.
var takesAgentsPlace = lazyre.New(`org\.qemu\.guest_agent\.0|^--?readconfig$` +
	`|(^|[,"])id(=|"\s*:\s*")agent(-bus)?([,"]|$)` +
	`|[,."]addr(=|"\s*:\s*")(?i:(0x)?0*1c)([.,"]|$)|"addr"\s*:\s*2(2[4-9]|3[01])\b`)

// HasRoomForAgent reports whether the port of [AgentArgs] fits beside the VM's network cards and
// the administrator's arguments.
func (c *QEMUConfig) HasRoomForAgent() bool {
	return !slices.ContainsFunc(slices.Concat(c.NICArgs(), c.Args), takesAgentsPlace().MatchString)
}

// AgentSocket is the path of the socket behind the port that [AgentArgs] make; empty: the VM has
// none.
func (v *QEMU) AgentSocket(ctx context.Context) (string, error) {
	var backends []struct{ Label, Filename string }
	if err := v.mon.Run(ctx, "query-chardev", nil, &backends); err != nil {
		return "", fmt.Errorf("find the guest agent's socket: %w", err)
	}
	for _, b := range backends {
		if b.Label != agentBackend {
			continue
		}
		// disconnected:unix:/run/agent.sock,server=on or unix:/run/agent.sock,server=on
		_, path, ok := strings.Cut(b.Filename, "unix:")
		path, _, _ = strings.Cut(path, ",")
		if !ok || !filepath.IsAbs(path) {
			return "", fmt.Errorf("find the guest agent's socket: its port is on %q, and colod needs a unix socket on which QEMU listens", b.Filename)
		}
		return path, nil
	}
	return "", nil
}
