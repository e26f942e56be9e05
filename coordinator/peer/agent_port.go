package peer

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"colod/coordinator/witness/registry"
)

// This file keeps a VM from booting with a port for the guest agent while the site has a host that
// could not give its secondary that port (registry/features.go). After a power cut, a VM may boot
// before the other hosts are back, so a note in the state directory says which of them could. An
// older colod cannot make that port. A host's "description" or "entry" is what it has reported of
// itself (facts.go).

// noteAgentPort stores what a host's new description says of the port. was is the description
// before it, or nil. The caller does not wait for the disk.
func (s *Set) noteAgentPort(was, now *registry.Node) {
	lacks, path := now.LacksAgentPort(), registry.LocateAgentPortNote(s.cfg.StateDir, now.Name)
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
			s.log.Warn().Err(err).Msg("cannot store whether the other host has an older colod")
		}
	}()
}

func (s *Set) hasAgentPortNote(name string) bool {
	_, err := os.Stat(registry.LocateAgentPortNote(s.cfg.StateDir, name))
	return err == nil
}

// FindHostWithoutAgentPort names a host that lacks the feature, or one of a VM's hosts that was
// never seen to have it. It returns "" if there is none.
func (s *Set) FindHostWithoutAgentPort(listed []string) string {
	for _, name := range s.Names() {
		needsProof := !s.hasAgentPortNote(name) && slices.Contains(listed, name)
		if e := s.awaitEntry(name, needsProof); e.LacksAgentPort() || e == nil && needsProof {
			return name
		}
	}
	return ""
}

// awaitEntry returns a host's last description of itself, or nil if it has given none. With wait,
// it waits for a description until Options.AwaitUntil.
func (s *Set) awaitEntry(name string, wait bool) *registry.Node {
	for ; ; time.Sleep(20 * time.Millisecond) {
		if e := s.LastEntry(name); e != nil || !wait || time.Now().After(s.opt.AwaitUntil) {
			return e
		}
	}
}
