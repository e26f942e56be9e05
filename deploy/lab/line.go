package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/deploy/lab/line"
	"colod/internal/sys/priority"
	"colod/internal/util/bounded"
)

// This file puts lines into the lab's network. A line is an emulated link between two taps, which
// can delay, limit and lose frames (package line). The switch is the network namespace through
// which all of the lab's networks pass (topology.go).

// splice is the place of a line in the switch. The host's port and the near tap share a bridge of
// their own, and the far tap takes the port's place in the network.
type splice struct {
	name    string
	network network
	host    string
}

func (s splice) bridge() string  { return "br" + s.name }
func (s splice) nearTap() string { return s.name + "0" }
func (s splice) farTap() string  { return s.name + "1" }

func (l *Lab) insertSplice(ctx context.Context, s splice) error {
	return ipBatch(ctx, l.ns(sw), fmt.Sprintf(`
		link add %[1]s type bridge mcast_snooping 0 forward_delay 0
		link set %[1]s up
		link set %[2]s txqueuelen 4000 master %[1]s up
		link set %[3]s txqueuelen 4000 master %[4]s up
		link set %[5]s master %[1]s`, s.bridge(), s.nearTap(), s.farTap(), s.network.bridge, s.network.port(s.host)))
}

func (l *Lab) removeSplice(ctx context.Context, s splice) error {
	return ipBatch(ctx, l.ns(sw), fmt.Sprintf("link set %s master %s\nlink del %s", s.network.port(s.host), s.network.bridge, s.bridge()))
}

var clientSplice = splice{name: "line", network: lanNet, host: Client}

// lineNice lets the line run before the VMs. A line that waits for a processor would deliver its
// frames in bursts, and overflow its own queue.
const lineNice = -10

// Line is the client's line in a lab with Options.Line. The client is at its near end.
func (l *Lab) Line() line.Remote { return line.Remote(filepath.Join(l.dir, "line.sock")) }

// startLine puts the client behind its line, if the lab has one. The line's process runs in the
// switch, where Down finds it.
func (l *Lab) startLine(ctx context.Context) error {
	if l.state.Line == "" {
		return nil
	}
	settings, err := line.Parse(l.state.Line)
	if err != nil {
		return err
	}
	args, err := l.Line().MakeCommand(clientSplice.nearTap(), clientSplice.farTap())
	if err != nil {
		return fmt.Errorf("start the client's line: %w", err)
	}
	log := filepath.Join(l.dir, "line.log")
	pid, err := startIn(l.ns(sw), args, log)
	if err != nil {
		return err
	}
	for l.Line().Set(ctx, settings) != nil {
		if !slices.Contains(l.PIDs(sw), pid) {
			output, _ := os.ReadFile(log)
			return fmt.Errorf("start the client's line: its process has ended: %s", tail(string(output), 5))
		}
		if err := bounded.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	_ = priority.Set(pid, lineNice) // a container may forbid it
	return l.insertSplice(ctx, clientSplice)
}
