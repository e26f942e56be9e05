package supervise

import (
	"maps"
	"strings"

	"colod/coordinator/health/metrics"
)

// This file has the metrics of the supervision. A part is anything whose health the Supervisor
// checks periodically, such as the witness or a VM's QEMU (part.go). Failures are counted by the
// kind of the part, so that the metrics have the same labels for any number of VMs and hosts.

// partKinds are the kinds of supervised part, as the metrics name them. supervise.go explains the
// named constants. The other kinds are:
//   - vm: a VM's QEMU process, which fails if it hangs.
//   - guest: the operating system inside a VM.
//   - network: the devices and filters of a VM's network cards on this host.
//   - output: a VM's secondary, which fails if it has stopped sending.
//   - setup: a VM for which colod cannot make a driver.
//   - node: the connection to another host. path is one of the networks to that host.
//   - arbiter-part: a component of the witness that could fail unnoticed.
//   - heartbeats: this host's heartbeats to the other hosts.
//   - run_dir: the directory of the sockets, which must be writable.
var partKinds = []string{PartAPI, PartWitness, "arbiter-part", PartCertificate, "guest", "heartbeats", PartListen, PartLoop, "network", "node", PartNotify, "output", partPace, "path", PartProxy, "run_dir", "setup", PartStateDir, PartStorage, "vm"}

// classifyPart returns the kind of a part. That is the last element for pair/NAME/PART, "path" for
// node/NAME/path/NUMBER, "arbiter-part" for arbiter/NAME, and otherwise the first element.
func classifyPart(part string) string {
	words := strings.Split(part, "/")
	switch {
	case words[0] == "pair":
		return words[len(words)-1]
	case words[0] == "node" && len(words) > 2:
		return "path"
	case words[0] == PartWitness && len(words) > 1:
		return "arbiter-part"
	}
	return words[0]
}

// Restarted counts a restart of the heartbeat process.
func (s *Supervisor) Restarted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restarts++
}

// Sample returns the metrics of the supervision.
func (s *Supervisor) Sample() metrics.Supervision {
	if s == nil {
		return metrics.Supervision{} // supervision is off
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := metrics.Supervision{
		Parts:    map[string]uint64{string(New): 0, string(OK): 0, string(Suspect): 0, string(Failed): 0},
		Failures: maps.Clone(s.failures), Actions: maps.Clone(s.actions), HeartbeatRestarts: s.restarts,
	}
	for _, p := range s.parts {
		out.Parts[string(p.state)]++
	}
	if p := s.parts[PartStorage]; p != nil {
		out.StorageLow = p.state == Failed
	}
	if a := s.parts[PartWitness]; a != nil && a.state != New {
		out.Witness = &metrics.Witness{Ready: true}
		if a.state == Failed {
			out.Witness = &metrics.Witness{Problem: a.reason}
		}
	}
	return out
}
