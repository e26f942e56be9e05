package coordinator

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"colod/coordinator/host"
	"colod/coordinator/witness/registry"
)

// This file keeps a VM from booting with a port for the guest agent while the site has a host that
// could not give its secondary that port (registry/features.go). After a power cut, a VM may boot
// before the other hosts are back, so a note in the state directory says which of them could.

// greetingWait is how long after the daemon's start a VM's boot waits for an unknown host to
// describe itself.
const greetingWait = 3 * time.Second

// noteAgentPort stores what a host's new description says of the port. was is the description
// before it, or nil. The caller does not wait for the disk.
func (n *Node) noteAgentPort(was, now *registry.Node) {
	lacks, path := now.LacksAgentPort(), registry.LocateAgentPortNote(n.cfg.StateDir, now.Name)
	if was != nil && was.LacksAgentPort() == lacks {
		return
	}
	go func() {
		var err error
		if lacks {
			err = os.Remove(path)
		} else {
			err = os.WriteFile(path, nil, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			n.log.Warn().Err(err).Msg("cannot store whether the other host has an older colod")
		}
	}()
}

func (n *Node) hasAgentPortNote(name string) bool {
	_, err := os.Stat(registry.LocateAgentPortNote(n.cfg.StateDir, name))
	return err == nil
}

// FindHostWithoutAgentPort names a host that lacks the feature, or one of a VM's hosts that was
// never seen to have it. It returns "" if there is none.
func (n *Node) FindHostWithoutAgentPort(listed []string) string {
	for _, name := range n.peers() {
		needsProof := !n.hasAgentPortNote(name) && slices.Contains(listed, name)
		if e := n.findDescription(name, needsProof); e.LacksAgentPort() || e == nil && needsProof {
			return name
		}
	}
	return ""
}

// findDescription returns a host's last description of itself, or nil if it has given none. Only a
// daemon with real VMs waits, because tests often start a VM before its other host.
func (n *Node) findDescription(name string, wait bool) (e *registry.Node) {
	_, isReal := n.opt.Platform.(*host.Host)
	for ; ; time.Sleep(20 * time.Millisecond) {
		n.mu.RLock()
		if o := n.others[name]; o != nil {
			e = o.entry
		}
		n.mu.RUnlock()
		if e != nil || !wait || !isReal || time.Since(n.start) > greetingWait {
			return e
		}
	}
}
