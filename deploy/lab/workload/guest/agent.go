package guest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// This file runs the QEMU guest agent inside the lab's VM.

// agentPort is the agent's device; "" while the driver has not made it. Without udev its name has
// the number of the virtio device.
func agentPort() string {
	ports, _ := filepath.Glob("/dev/vport*p1")
	if len(ports) == 0 {
		return ""
	}
	return ports[0]
}

// hasPort reports whether the machine has a virtio-serial device, which is there for the agent.
func hasPort() bool {
	kinds, _ := filepath.Glob("/sys/bus/virtio/devices/*/device")
	for _, name := range kinds {
		kind, _ := os.ReadFile(name)
		if strings.TrimSpace(string(kind)) == "0x0003" { // VIRTIO_ID_CONSOLE
			return true
		}
	}
	return false
}

// agentAsked is closed by the first POST /agent.
var (
	agentAsked = make(chan struct{})
	askAgent   = sync.OnceFunc(func() { close(agentAsked) })
)

// runAgent loads the port's driver and keeps the agent running. On a system with udev the driver
// comes seconds after the device was found. With late, the port stays without a driver until a
// client posts to /agent.
func runAgent(ctx context.Context, late bool) {
	if late {
		<-agentAsked
	}
	if err := loadModules("agent-order"); err != nil {
		fmt.Println("colod-guest:", err)
		return
	}
	for agentPort() == "" && ctx.Err() == nil { // the driver asks QEMU for its ports
		time.Sleep(10 * time.Millisecond)
	}
	daemon{name: "qemu-ga", argv: []string{"/usr/sbin/qemu-ga", "-m", "virtio-serial", "-p", agentPort(), "-t", "/run"}}.supervise(ctx)
}
